//go:build e2e

package cluster_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestTheOpenFeatureClientEvaluatesFlagsWithoutAQuorum(t *testing.T) {
	t.Parallel()
	program := filepath.Join(t.TempDir(), "openfeature")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-C", "testdata/openfeature", "-o", program).CombinedOutput(); err != nil {
		t.Fatalf("build the OpenFeature client: %v\n%s", err, out)
	}
	c := harness.Start(t, harness.Options{})
	for _, args := range []string{
		"beta --enable --rule user=ada",
		"half --enable --percent 50",
		"colour --enable --variant a=blue --variant b=red --default a --rule tenant=acme,attribute.appVersion=2,variant=b",
		"size --enable --variant a=0 --variant b=2.5 --default a --rule user=ada,percent=100,variant=b",
		`layout --enable --variant a={"pageSize":20} --default a`,
		"paused --variant a=1 --default a",
	} {
		c.Must(strings.Fields("flag set " + args)...)
	}
	c.Converge(time.Minute, c.Nodes...)
	survivor := c.Others(c.Leader())[0]
	evaluate := func() {
		t.Helper()
		for _, e := range []struct{ user, flag, want string }{
			{"ada", "bool:beta", "true on TARGETING_MATCH"},
			{"bob", "bool:beta", "false off STATIC"},
			{"ada", "string:colour", "red b TARGETING_MATCH"},
			{"ada", "float:size", "2.5 b SPLIT"},
			{"bob", "int:size", "0 a STATIC"},
			{"ada", "object:layout", "map[pageSize:20] a STATIC"},
			{"ada", "int:paused", "-1 DISABLED"},
			{"ada", "string:beta", "fallback ERROR TYPE_MISMATCH"},
			{"ada", "bool:none", "false ERROR FLAG_NOT_FOUND"},
			{"", "bool:half", "false ERROR TARGETING_KEY_MISSING"},
		} {
			env := []string{"DEBVISOR_KEY=" + c.Key(), "SSL_CERT_FILE=" + c.CAFile()}
			r := harness.RunProgram(t, env, program, "https://"+survivor.Address, e.user, e.flag)
			if got := strings.TrimSpace(r.Stdout); got != e.want {
				t.Errorf("%s for %q: got %q, want %q\n%s", e.flag, e.user, got, e.want, r.Stderr)
			}
		}
	}
	evaluate()

	for _, n := range c.Others(survivor) {
		n.Kill()
	}
	flags := client.Resource[api.Flag](c.Client(time.Second, survivor), api.KindFlag)
	harness.Until(t, time.Minute, "the survivor refuses even stale reads", func() (bool, string) {
		_, _, err := flags.Get(t.Context(), api.DefaultTenant, "beta", client.ReadOptions{Stale: true})
		return api.CodeOf(err) == api.CodeUnavailable, string(api.CodeOf(err))
	})
	evaluate()
}
