//go:build e2e && linux

package ldap_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/ldap"
)

// terminal runs the CLI without the admin's key.
type terminal struct {
	t   *testing.T
	env []string
}

func newTerminal(t *testing.T, c *harness.Cluster, n *harness.Node, key string) terminal {
	return terminal{t, []string{"DEBVISOR_ADDR=" + n.Address, "DEBVISOR_CACERT=" + c.CAFile(), "XDG_CONFIG_HOME=" + t.TempDir(),
		"DEBVISOR_KEY=" + key}}
}

func (u terminal) run(succeeds bool, args ...string) []byte {
	u.t.Helper()
	result := harness.Run(u.t, u.env, args...)
	if (result.Status == 0) != succeeds {
		u.t.Fatal(result)
	}
	return []byte(result.Stdout)
}

func awaitCondition(t *testing.T, c *harness.Cluster, state string) {
	t.Helper()
	harness.Until(t, time.Minute, "the provider is "+state, func() (bool, string) {
		var why api.Explanation
		out := c.Run("why", "ldap_provider/corp", "-o", "json").Stdout
		return json.Unmarshal([]byte(out), &why) == nil && len(why.Conditions) == 1 && why.Conditions[0].State == state, out
	})
}

func TestAUserJoinsAndLeavesARealCluster(t *testing.T) {
	t.Parallel()
	s := ldap.StartOpenLDAP(t)
	dn := s.AddUser("Ada.King")
	s.AddUser("bob")
	c := harness.Start(t, harness.Options{})
	s.Connect(c, s.AddGroup("ops", s.AddGroup("night", dn)))
	follower := c.Others(c.Leader())[0]
	admin := newTerminal(t, c, follower, c.Key())
	ada := newTerminal(t, c, follower, "")
	password := s.Write("password", ldap.Password)
	login := []string{"login", "--ldap", "corp", "ada.king", "--password-file", password}

	admin.run(true, "ldap", "test", "corp", "ada.king", "--password-file", password)
	admin.run(false, "ldap", "test", "corp", "bob")
	ada.run(false, "login", "--ldap", "corp", "ada.king", "--password-file", s.Write("empty", "\n"))
	ada.run(true, login...)
	ada.run(true, "vm", "list")
	ada.run(false, "ldap", "test", "corp", "bob")
	ada.run(false, "login", "ada-king", "--password-file", password)
	ada.run(false, "password", "--current-file", password, "--password-file", password)
	admin.run(true, "user", "set", "ada-king", "--factor-required")
	useMFA(s, ada, login, password)
	var key api.ShownSecret
	s.Must(json.Unmarshal(admin.run(true, "key", "create", "ci", "--owner", "ada-king", "--role", "viewer", "-o", "json"), &key))
	script := newTerminal(t, c, follower, key.Key)
	awaitCondition(t, c, api.ConditionOK)
	if plan := admin.run(true, "ldap", "delete", "corp", "--plan"); !strings.Contains(string(plan), "ada-king") {
		t.Error("the plan does not name the user")
	}

	s.Must(syscall.Kill(s.Process.PID(), syscall.SIGSTOP))
	ada.run(false, login...)
	awaitCondition(t, c, api.ConditionFailing)
	ada.run(true, "vm", "list")
	script.run(true, "vm", "list")
	s.Must(syscall.Kill(s.Process.PID(), syscall.SIGCONT))

	c.Leader().Kill()
	s.Delete(dn)
	harness.Until(t, time.Minute, "the new leader disables the user", func() (bool, string) {
		var user api.User
		out := harness.Run(t, admin.env, "user", "show", "ada-king", "-o", "json").Stdout
		return json.Unmarshal([]byte(out), &user) == nil && user.Disabled, out
	})
	ada.run(false, login...)
	ada.run(false, "vm", "list")
	script.run(false, "vm", "list")
	awaitCondition(t, c, api.ConditionOK)
	if why := admin.run(true, "why", "user/ada-king"); !strings.Contains(string(why), "removed") {
		t.Error("why does not give the reason")
	}
	var shown struct{ Conditions []api.Condition }
	s.Must(json.Unmarshal(admin.run(true, "ldap", "show", "corp", "-o", "json"), &shown))
	if len(shown.Conditions) != 1 {
		t.Errorf("the provider shows the conditions %+v", shown.Conditions)
	}
	if r := harness.Run(t, admin.env, "user", "set", "ada-king", "--disabled=false"); !strings.Contains(r.Stderr, api.PlanWarning) {
		t.Errorf("enabling a removed user does not warn: %v", r)
	}
	noPasswordIsStored(s, c)
}

func useMFA(s *ldap.Server, ada terminal, login []string, password string) {
	ada.run(true, login...)
	ada.run(false, "vm", "list")
	ada.run(false, "mfa", "enable", "--password-file", s.Write("wrong", "not the password"))
	var factor api.FactorSecret
	s.Must(json.Unmarshal(ada.run(true, "mfa", "enable", "--password-file", password, "-o", "json"), &factor))
	code, err := totp.GenerateCode(factor.Secret, time.Now())
	s.Must(err)
	var recovery api.RecoveryCodes
	s.Must(json.Unmarshal(ada.run(true, "mfa", "confirm", "--code-file", s.Write("code", code), "-o", "json"), &recovery))
	ada.run(false, login...)
	withCode := slices.Concat(login, []string{"--code-file", s.Write("code", recovery.Codes[0])})
	ada.run(true, withCode...)
	ada.run(false, withCode...) // it is used up
	ada.run(true, "vm", "list")
}

func noPasswordIsStored(s *ldap.Server, c *harness.Cluster) {
	for _, n := range c.Nodes {
		s.Must(filepath.WalkDir(n.Dir, func(path string, entry os.DirEntry, _ error) error {
			if entry != nil && entry.Type().IsRegular() {
				if content, err := os.ReadFile(path); err == nil && strings.Contains(string(content), "Canary-of") {
					s.T.Errorf("%s contains a password", path)
				}
			}
			return nil
		}))
	}
}
