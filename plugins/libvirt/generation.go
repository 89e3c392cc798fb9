package libvirt

import (
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
)

// libvirt keeps a generation ID that a definition names, also through a migration. It replaces the ID only when it restores memory
// from a file (qemuProcessGenID), which a rollback with disks in a block pool does. The cluster then records libvirt's choice.

// withGenerationID replaces the ID in the definition of saved memory. The device can be neither added nor removed, so a guest that
// should no longer have an ID gets a random one.
func withGenerationID(text, id string) (string, error) {
	d, err := parseElement(text)
	if err != nil {
		return "", err
	}
	genid := d.child("genid")
	if genid == nil {
		return text, nil
	}
	genid.Text = id
	if id == "" {
		genid.Text = uuid.NewString()
	}
	return d.encode()
}

// noteGeneration reports a generation ID that waits for the next start.
func (u *update) noteGeneration() {
	want := u.spec.GenerationID
	have := u.f.xml.GenID
	replacedByLibvirt := want != "" && have != "" && want == u.f.mark.GenerationID
	if want != have && !replacedByLibvirt {
		u.waitStart("generation_id", "changed")
	}
}

// readHardware keeps the addresses and the generation ID of an unmanaged domain.
func (r *foreignReader) readHardware(d *element) {
	if r.typed.isXen() {
		return
	}
	if d.child("genid") != nil {
		r.guest.VM.GenerationID = api.On
		d.drop("genid")
	}
	named := *r.typed
	named.Devices.Disks = nil
	for _, x := range r.typed.Devices.Disks {
		x.Alias = &aliasXML{Name: diskAlias(x.Target.Dev)}
		named.Devices.Disks = append(named.Devices.Disks, x)
	}
	r.guest.Hardware = named.hardware(nil)
}
