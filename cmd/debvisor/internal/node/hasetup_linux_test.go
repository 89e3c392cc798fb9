package node

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/internal/lib/hcledit"
)

func TestTheSetupChoosesTheFastestSafeTimingOnce(t *testing.T) {
	t.Parallel()
	for text, expiry := range map[string]time.Duration{
		``:                        9 * time.Second,
		`timing = "slow"`:         15 * time.Second,
		`sim { watchdog = "6s" }`: 12 * time.Second,
		"sim { watchdog = \"6s\" }\nfailover { profile = \"slow\" }":    20 * time.Second,
		"sim { watchdog = \"6s\" }\nfailover { profile = \"default\" }": 12 * time.Second,
		"sim { watchdog = \"6s\" }\nfailover { expiry = \"10s\" }":      12 * time.Second,
		"sim { watchdog = \"6s\" }\nfailover { expiry = \"30s\" }":      30 * time.Second,

		"timing = \"slow\"\nsim { watchdog = \"10s\" }\nfailover { profile = \"slow\" }": 22950 * time.Millisecond,
	} {
		file := filepath.Join(t.TempDir(), "agent.hcl")
		if err := os.WriteFile(file, []byte("hypervisor = \"sim\"\n"+text), 0o600); err != nil {
			t.Fatal(err)
		}
		before, err := LoadConfig(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := EditConfig(file, before.PlanHA().Settings...); err != nil {
			t.Fatal(err)
		}
		after, err := LoadConfig(file)
		if err != nil {
			t.Fatal(err)
		}
		times, _, _ := after.Times()
		if times.Expiry != expiry || times.Warning() != "" || !after.supervised() || len(after.PlanHA().Settings) > 0 {
			t.Errorf("%q: got %+v, and then %+v", text, times, after.PlanHA())
		}
	}
}

func TestAnEditKeepsTheFileUnlessTheResultIsValid(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	target, link := filepath.Join(dir, "managed.hcl"), filepath.Join(dir, "agent.hcl")
	if err := os.WriteFile(target, []byte("\ufeff# mine\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(target, link); err != nil {
		t.Fatal(err)
	}
	if err := EditConfig(link, hcledit.Setting{Name: "host_commands", Value: cty.True}); err != nil {
		t.Fatal(err)
	}
	if err := EditConfig(link, hcledit.Setting{Block: "failover", Name: "expiry", Value: cty.StringVal("1s")}); err == nil {
		t.Error("an unsafe expiry was written")
	}
	text, _ := os.ReadFile(target)
	info, err := os.Stat(target)
	if err != nil || info.Mode().Perm() != 0o600 || string(text) != "# mine\nhost_commands = true\n" {
		t.Errorf("got %q, %v, %v", text, info, err)
	}
}

func TestThePeerPortMustBeFreeForIt(t *testing.T) {
	t.Parallel()
	for port, valid := range map[string]bool{"7444": true, "0": true, "7443": false, "4789": false, "70000": false, "-1": false} {
		_, err := parseConfig("agent.hcl", []byte("listen = \"0.0.0.0:7443\"\nfailover { peer_port = "+port+" }"))
		if (err == nil) != valid {
			t.Errorf("%s: got %v", port, err)
		}
	}
}
