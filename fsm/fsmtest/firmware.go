package fsmtest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func (g *Generator) saveFirmware() fsm.Entry {
	i, _ := g.owned(func(*api.Instance) bool { return true })
	in := fsm.FirmwareSave{VM: i.Name, Node: i.Owner, Gen: g.revision(i.Gen), Error: pick(g, "", "", g.text()),
		Part: pick(g, api.FirmwareVariables, api.FirmwareTPM, api.FirmwareTPM, "", "other")}
	chunk := fsm.Sealed{Ciphertext: []byte("sealed"), DataKey: []byte("key"), KeyID: "k1"}
	in.Chunks = slices.Repeat([]fsm.Sealed{chunk}, pick(g, 1, 1, 2, 3, api.FirmwareChunksMax+1))
	for vm := range fsm.VMs.By(g.view, "id_of", i.Name) {
		if have := fsm.FirmwareCopies.Get(g.view, fsm.FirmwareKey(vm)); have != nil {
			in.Revision = g.revision(have.Modified)
		}
	}
	return fsm.SaveFirmware.Entry(in)
}

// checkFirmware finds a copy without its VM, and chunks that are missing or left over.
func checkFirmware(view *fsm.View) error {
	chunks := 0
	for row := range fsm.FirmwareCopies.All(view) {
		tenant, id, _ := strings.Cut(row.Name, "/")
		if len(slices.Collect(fsm.VMs.By(view, "id_of", id))) == 0 && fsm.TrashOf(view, api.KindVM, tenant, id) == nil {
			return fmt.Errorf("the firmware copy %s has outlived its VM", row.Name)
		}
		chunks += row.Parts[api.FirmwareVariables].Chunks + row.Parts[api.FirmwareTPM].Chunks
	}
	if sealed := len(slices.Collect(fsm.SealedSecrets.Prefix(view, "_firmware/"))); sealed != chunks {
		return fmt.Errorf("the firmware copies name %d chunks, and %d are stored", chunks, sealed)
	}
	return nil
}
