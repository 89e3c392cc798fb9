package vuln_test

import (
	"cmp"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
)

// ascending lists versions from oldest to newest.
var ascending = map[vuln.Format]string{
	vuln.Deb: "1~~ 1~a 1 1-1~deb12u1 1-1 1-1+b1 1-1+deb12u1 1-2 1a 1+dfsg 1.9 1.10 1.99999999999999999998 1.99999999999999999999 1:0.1",
	vuln.RPM: "1~rc1-1 1-1.el9 1-1.el9_4 1-1.el9_4.alma.1 1-1.el9_4.1 1^git1-1 1a-1 1.0-1 1.9-1 1.10-1 1:0.1-1",
	vuln.APK: "1.1_alpha 1.1_beta2 1.1_rc1-r5 1.1 1.1-r0 1.1-r9 1.1-r10 1.1~0f-r0 1.1_git1 1.1_p1 1.1a 1.1.01 1.1.1 1.10 2",
}

func TestVersionsAreOrdered(t *testing.T) {
	t.Parallel()
	for format, list := range ascending {
		versions := strings.Fields(list)
		for i, a := range versions {
			for j, b := range versions {
				if got := format.Compare(a, b); got != cmp.Compare(i, j) || !format.Valid(a) {
					t.Errorf("%s: %s against %s gives %d; valid: %t", format, a, b, got, format.Valid(a))
				}
			}
		}
		for _, invalid := range []string{"", "latest", ":1", "x:1", "1-", "1 2", "1,2"} {
			if format.Valid(invalid) {
				t.Errorf("%s accepts %q", format, invalid)
			}
		}
	}
}

func FuzzCompare(f *testing.F) {
	f.Add("1:2.0~rc1-1", "2.00^_p-r")
	f.Add("\x00", "")
	f.Fuzz(func(t *testing.T, a, b string) {
		for format := range ascending {
			if format.Compare(a, b) != -format.Compare(b, a) {
				t.Errorf("%s: the order of %q and %q is not symmetric", format, a, b)
			}
		}
	})
}
