package cli

import (
	"strings"
	"testing"
)

func TestTheSSHProfileIsValidHCLAndNeedsNoCluster(t *testing.T) {
	t.Parallel()
	const withCode = "publickey,keyboard-interactive:pam\n"
	for flag, want := range map[string]string{"": withCode, "--totp": withCode, "--totp=false": "publickey\n"} {
		_, out, _ := program(t, nil, strings.Fields("host-config profile ssh "+flag)...)
		if _, methods, _ := strings.Cut(out, "AuthenticationMethods "); objectsIn(out) != nil || !strings.HasPrefix(methods, want) {
			t.Errorf("%s: %v\n%s", flag, objectsIn(out), out)
		}
	}
}
