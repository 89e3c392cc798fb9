package cli

import (
	"strings"
	"testing"
)

func TestTheSSHProfileIsValidHCLAndNeedsNoCluster(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]string{"--totp=false": "publickey\n", "--totp": "publickey,keyboard-interactive:pam\n"} {
		_, out, _ := program(t, nil, "host-config", "profile", "ssh", flag)
		if _, methods, _ := strings.Cut(out, "AuthenticationMethods "); objectsIn(out) != nil || !strings.HasPrefix(methods, want) {
			t.Errorf("%s: %v\n%s", flag, objectsIn(out), out)
		}
	}
}
