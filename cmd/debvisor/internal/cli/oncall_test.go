//go:build linux

package cli

import "testing"

func TestAnOverridePutsAnotherMemberOnCall(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("alert receiver create ada --url https://example.net/ada")
	u.refuses(map[string]string{"oncall rotation create ops --users ada,bob --start 2027-01-04": "bob"})
	u.must("alert receiver create bob --url https://example.net/bob")
	u.must("oncall rotation create ops --users ada,bob --start 2027-01-04 --time-zone Europe/Berlin")
	u.says("oncall who --time 2027-01-12 -o json", `"user": "bob"`, "2027-01-17T23:00:00Z")
	u.must("oncall override ops ada --start 2027-01-11 --for 3d")
	u.says("oncall who ops --time 2027-01-12", "ada", "swap-")
	for rotation, period := range map[string]string{"show": "", "set": " --for 2d", "create": " --for=2d"} {
		u.must("oncall rotation create " + rotation + " --users ada,bob --start 2027-01-04")
		u.must("oncall override " + rotation + " ada --start 2027-01-12" + period)
		u.says("oncall who "+rotation+" --time 2027-01-12", "ada", "swap-")
	}
	u.refuses(map[string]string{"oncall override ops eve": "not a member", "oncall who none": "does not exist",
		"oncall who --time x": "--time"})
}
