package host_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/internal/service/update/host"
)

const (
	fromRepository = `debvisor:
  Installed: 1.3.0
  Candidate: 1.4.0
  Version table:
     1.4.0 500
        500 https://user:canary@example.com/debvisor stable/main amd64 Packages
 *** 1.3.0 100
        100 /var/lib/dpkg/status
`
	fromFile = `debvisor:
  Installed: 1.3.0
  Candidate: 1.3.0
  Version table:
 *** 1.3.0 100
        100 /var/lib/dpkg/status
`
)

func TestThePolicySaysWhetherAHostCanBeUpgraded(t *testing.T) {
	for name, c := range map[string]struct {
		policy, running, target string
		blocked, current        bool
	}{
		"a newer release":            {fromRepository, "1.3.0", "1.4.0", false, false},
		"the newest release":         {strings.ReplaceAll(fromRepository, "1.4.0", "1.3.0"), "1.3.0", "1.3.0", false, true},
		"no repository":              {fromFile, "1.3.0", "1.3.0", true, true},
		"a .deb awaits its restart":  {fromFile, "1.2.9", "1.3.0", false, false},
		"no package":                 {"", "1.3.0", "", true, false},
		"only the repository has it": {strings.Replace(fromRepository, "1.3.0", "(none)", 1), "1.3.0", "", true, false},
	} {
		if s := host.ParsePolicy(c.policy, c.running); s.Target() != c.target || (s.Problem != "") != c.blocked || s.Current() != c.current {
			t.Errorf("%s: got %+v", name, s)
		}
	}
}

func FuzzParsePolicy(f *testing.F) {
	f.Add(fromRepository)
	f.Fuzz(func(t *testing.T, output string) {
		if s := host.ParsePolicy(output, "1"); s.Problem == "" && s.Target() == "" {
			t.Errorf("%+v", s)
		}
	})
}
