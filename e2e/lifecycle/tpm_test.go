package lifecycle_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/plugins"
)

func hasTPM(g *guest) bool { return g.vm().TPM }

func (w *world) writeTPM() {
	if g := pick(w, w.guests, w.atHome, running, hasTPM); g != nil {
		w.writeTPMOf(g)
	}
}

// writeTPMOf lets a guest store a new key in its TPM, if it has one, and backs it up. The simulator reads its records only at its start.
func (w *world) writeTPMOf(g *guest) {
	if !hasTPM(g) {
		return
	}
	r := g.region
	id := g.vm().ID
	host := pick(w, r.hosts, func(n *harness.Node) bool { return r.runningDomain(n, id) != nil })
	g.tpm = w.newName("sealed")
	w.note("# vm %s writes %s to its TPM while the agent of %s restarts", g.name, g.tpm, host.Name)
	host.Kill()
	path := filepath.Join(host.DataDir(), "sim/domains", id+".json")
	raw, err := os.ReadFile(path)
	check(err)
	record := decode[map[string]json.RawMessage](string(raw))
	record["Firmware"], err = json.Marshal(plugins.Firmware{api.FirmwareTPM: {Content: []byte(g.tpm), ChangedAt: time.Now().UTC()}})
	check(err)
	raw, err = json.Marshal(record)
	check(err)
	check(os.WriteFile(path, raw, 0o600))
	boot(host)
	r.awaitNodes()
	w.backUpGuest(g)
}

func (g *guest) checkTPM(seen view) {
	if g.tpm != "" && seen.tpm != g.tpm {
		fail("a guest has another TPM state", "vm %s has %q, want %q", g.name, seen.tpm, g.tpm)
	}
}
