//go:build linux

package cli

import (
	"bytes"
	"regexp"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/cost"
)

func TestAFindingIsPlannedAppliedRevertedAndDismissed(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir(), "--demo-data")
	const id = "oversized/default/db-1"
	u.says("cost optimize "+id, "cpus 4 -> 2", "CPU peak", "coverage")
	u.must("apply --yes -f " + writeIn(t, t.TempDir(), "cost.hcl", `
		price_book "list" {
			currency = "EUR"
			rate { cpu_hour = "0.01" }
		}
		tenant "default" { price_book = "list" }`))
	u.says("cost optimize", id, "14.40 EUR a month")
	u.must("tenant create shop")
	u.withNewKey("shop --role operator --tenant-only shop").says("cost optimize --tenant default", "no findings")
	u.must("apply --yes -f " + writeIn(t, t.TempDir(), "role.hcl", "role \"vms\" {\n rule {\n verbs = [\"read\"]\n kinds = [\"vm\"]\n }\n}"))
	if got := u.withNewKey("vms --role vms").must("cost optimize").out; !strings.Contains(got, id) || strings.Contains(got, "EUR") {
		t.Errorf("without the permission to read budgets:\n%s", got)
	}
	u.says("cost optimize --plan "+id, "cpus = 4 -> 2")
	applied := strings.ReplaceAll(u.must("cost optimize --apply "+id).out, "\\\n", "")
	u.refuses(map[string]string{"cost optimize " + id: `finding "` + id + `" does not exist`, "cost optimize --tenant none": "does not exist",
		"cost optimize --dismiss " + id: "--until", "cost optimize --until 2020-01-01 --dismiss " + id: "a future date"})
	commands := regexp.MustCompile(`debvisor (.*)`).FindAllStringSubmatch(applied, -1)
	if len(commands) != 2 {
		t.Fatalf("want a revert and a job in:\n%s", applied)
	}
	u.must(commands[1][1])
	u.must(commands[0][1])
	u.says("cost optimize --until 2099-01-01 --dismiss "+id, "dismissed until 2099-01-01")
	u.refuses(map[string]string{"cost optimize " + id: `finding "` + id + `" does not exist`})
}

// These findings take weeks to appear, so the test supplies them.
func TestOptimizeDeletesOnlyWhatIsNamedAndLeavesFilesInCharge(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("volume create spare --size 16MiB")
	u.must("vm create web --cpus 2 --memory 256MiB --image tiny --wait")
	u.must("vm snapshot create web old --wait")
	finding := func(what, kind, name string, f cost.Finding) cost.Finding {
		var m api.Meta
		if kind != api.KindSnapshot {
			decodeJSON(t, u.must(kind+" show "+name+" -o json"), &m)
		}
		f.ID, f.Type, f.Kind, f.Tenant, f.Name, f.Revision = what, what, kind, api.DefaultTenant, name, m.Modified
		return f
	}
	apply := func(all []cost.Finding, named ...string) (string, error) {
		var out bytes.Buffer
		o := optimizer{a: newApp(strings.NewReader(""), &out, &out, func(name string) string { return u.env[name] }), apply: true,
			written: map[string]uint64{}}
		o.c, _ = o.a.client()
		err := o.run(t.Context(), all, named)
		return out.String(), err
	}
	storage := []cost.Finding{finding(cost.Unattached, api.KindVolume, "spare", cost.Finding{}),
		finding(cost.OldSnapshot, api.KindSnapshot, "web.old", cost.Finding{})}
	idle := finding(cost.Idle, api.KindVM, "web", cost.Finding{Power: api.PowerOff})
	out, err := apply(append([]cost.Finding{idle, finding(cost.Undersized, api.KindVM, "web", cost.Finding{MemoryBytes: api.GiB}),
		finding(cost.Stopped, api.KindVM, "web", cost.Finding{}),
		finding(cost.Oversized, api.KindVM, "web", cost.Finding{CPUs: 1, ManagedBy: "shop"})}, storage...))
	if err != nil || strings.Count(out, "name its ID") != 2 || !strings.Contains(out, `in the files of shop, set cpus = 1 in vm "web"`) {
		t.Fatalf("%v:\n%s", err, out)
	}
	u.says("vm show web -o json", `"power": "off"`, `"cpus": 2`, `"memory_bytes": 1073741824`)
	if _, err := apply([]cost.Finding{idle}); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("a finding of an older revision: %v", err)
	}
	if out, err := apply(storage, cost.Unattached, cost.OldSnapshot); err != nil {
		t.Fatalf("%v:\n%s", err, out)
	}
	u.says("trash list", "spare")
	u.eventually("the snapshot is gone", func() bool { return !strings.Contains(u.must("vm snapshot list web").out, "old") })
}
