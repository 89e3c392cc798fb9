package cli

import (
	"testing"
)

func TestUsersAndFlagsAnswerToTheirAliases(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, t.TempDir())
	u.env["XDG_CONFIG_HOME"] = dir
	password := " --password-file " + writeIn(t, dir, "password", "canary tramway olive quartz")
	u.says("user create jane.doe --role viewer", "jane-doe")
	u.exits(statusConflict, "user create jane_doe --role admin", "exists")
	u.must("user password jane.doe" + password)
	for _, spelling := range []string{"jane.doe", "Jane.Doe", "jane-doe"} {
		u.says("login "+spelling+password+" -o json", `"user": "jane-doe"`)
	}

	u.must("flag set new_checkout --enable")
	for _, spelling := range []string{"new_checkout", "newCheckout", "new-checkout"} {
		u.says("flag eval "+spelling, spelling, "true")
	}
	u.says("flag eval", "new-checkout", "new_checkout")
	u.must("flag set new-checkout --alias newCheckout")
	u.says("flag eval", "newCheckout")
	u.refuses(map[string]string{
		"flag set other --alias newCheckout":                           "not a spelling",
		"flag eval oldCheckout":                                        "does not exist",
		"plan -f " + writeIn(t, dir, "flag.hcl", `flag "darkMode" {}`): "dark-mode",
	})

	u.must("apply --yes -f " + writeIn(t, dir, "role.hcl", `role "some-flags" {
		inherits = ["viewer"]
		rule {
			effect = "deny"
			verbs  = ["read"]
			kinds  = ["flag"]
			names  = ["new-checkout"]
		}
	}`))
	u.withNewKey("app --role some-flags").exits(statusNotFound, "flag eval newCheckout", "does not exist")
}
