package fsmtest

import (
	"slices"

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
