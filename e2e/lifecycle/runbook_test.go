//go:build e2e

package lifecycle_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// protectedCluster has all guests on node1, which also has the store vault. Each has a snapshot and a backup in both stores.
// The newest copy of web is its standby, and that of db is a backup. The third guest has no standby.
func (w *world) protectedCluster() {
	w.setUp(layouts[1])
	w.createGuest()
	for _, g := range w.guests {
		if w.hostOf(g) != w.east.hosts[0] {
			w.run(w.east, "vm migrate %s --to node1 --copy-storage", g.name)
		}
		w.run(w.east, "vm snapshot create %s early", g.name)
		if declared(g) {
			w.setStandby(g, standbySettings{"24h", "2m", "120h"})
		}
		for _, store := range []string{"offsite", "vault"} {
			w.writeTo(g, w.noise(4096))
			w.run(w.east, "backup create %s --store %s", g.name, store)
		}
		w.writeTo(g, w.noise(4096))
	}
	w.checkStandby(w.guests[0])
	w.run(w.east, "backup-store backup-cluster offsite")
	w.run(w.east, "backup create db --store offsite")
	w.check()
}

// followRunbook runs the commands of a page on a host, with that host's directories and without systemd.
func (w *world) followRunbook(page string, host *harness.Node, values map[string]string) {
	r := w.east
	for _, words := range harness.RunbookCommands(w.t, page, values) {
		line := strings.Join(words[1:], " ")
		switch {
		case words[0] == "systemctl" && words[1] == "kill":
			host.Kill()
		case words[0] == "systemctl":
			boot(host)
		case words[1] == "recover":
			w.run(r, "%s --config %s", line, host.ConfigFile())
		case strings.HasPrefix(line, "cluster restore"):
			w.run(r, "%s %s", line, r.flags[host])
		case words[1] == "node": // the cluster needs a moment to notice a loss, and to hand over a vote
			eventually(func() { w.run(r, "%s", line) })
		default:
			result := w.try(r, "%s", line)
			offered := "run: debvisor vm recover " + values["VM"] + " --from " + values["COPY"]
			if !strings.Contains(result.Stderr, offered) { // the page has that command next
				succeeded(result)
			}
		}
	}
	for _, g := range w.guests {
		w.checkReplaced(g)
		w.checkNewest(g)
	}
}

func TestTheRunbooksRecoverTheNewestData(t *testing.T) {
	disasters := map[string]func(w *world, page string){
		"node-lost.md": func(w *world, page string) {
			w.setPower(w.guests[1], false)
			w.destroy(w.east, w.east.hosts[:1], "")
			w.followRunbook(page, w.east.hosts[1], map[string]string{"NODE": "node1"})
		},
		"majority-lost.md": func(w *world, page string) {
			w.run(w.east, "backup create db --store offsite --name newest")
			w.east.awaitReplica(w.east.hosts[2])
			w.destroy(w.east, w.east.hosts[:2], "offsite")
			w.followRunbook(page, w.east.hosts[2],
				map[string]string{"FIRST": "node1", "SECOND": "node2", "VM": "db", "COPY": "backup/newest"})
		},
		"cluster-lost.md": func(w *world, page string) {
			w.destroy(w.east, w.east.hosts, "offsite")
			w.followRunbook(page, w.east.hosts[0],
				map[string]string{"STORE": "offsite", "URL": w.path("offsite"), "KEY": w.keyOf("offsite"), "WORK": w.path("rescue")})
		},
	}
	for page, disaster := range disasters {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, simulated)
			broken := catch(func() {
				w.protectedCluster()
				disaster(w, page)
			})
			if broken != nil {
				t.Errorf("%s\n\n%s\n\n%s", broken.rule, strings.Join(w.commands, "\n"), broken.detail)
			}
		})
	}
}
