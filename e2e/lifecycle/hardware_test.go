package lifecycle_test

import (
	"maps"
	"slices"
)

const nicsMax = 3 // of a guest

// addNIC gives each NIC its own network, whose name then identifies it in every copy of the guest.
func (w *world) addNIC() {
	g := pick(w, w.guests, func(g *guest) bool { return len(g.networks) < nicsMax })
	if g == nil {
		return
	}
	network := w.createNetwork()
	g.networks = slices.Concat(g.networks, []string{network})
	if declared(g) && w.coin() {
		w.apply(g)
	} else {
		w.run(g.region, "vm nic attach %s %s", g.name, network)
	}
}

func (w *world) createNetwork() string {
	name := w.newName("net")
	for _, r := range w.regions() {
		w.run(r, "network create %s --driver isolated", name)
	}
	return name
}

func (w *world) removeNIC() {
	g := pick(w, w.guests, func(g *guest) bool { return len(g.networks) > 0 })
	if g == nil {
		return
	}
	network := pick(w, g.networks)
	g.networks = filter(g.networks, func(other string) bool { return other != network })
	if declared(g) && w.coin() {
		w.apply(g)
	} else {
		w.run(g.region, "vm nic detach %s %s", g.name, network)
	}
}

func (w *world) restart() {
	if g := pick(w, w.guests, running); g != nil {
		w.run(g.region, "vm restart %s %s", g.name, pick(w, []string{"--force", ""}))
	}
}

// wentBack notes that a guest has earlier disks. It follows the product in whether the earlier NICs return with them.
func (g *guest) wentBack() {
	g.generation = ""
	g.tpm = ""
	g.forked = true
	g.networks = nil
	for _, nic := range g.vm().NICs {
		g.networks = append(g.networks, nic.Network)
	}
}

// checkInside compares what a running guest finds with the model.
func (w *world) checkInside(g *guest) {
	var seen view
	var found devices
	eventually(func() { // a guest takes a moment to notice a change
		seen = w.domainOf(g).look()
		found = g.identify(seen)
	})
	for name, want := range g.disks {
		compare("a guest reads other bytes", "disk "+name+" of vm "+g.name, seen.data[name], want)
	}
	g.checkDevices(found)
	g.checkSerials(seen)
	g.checkTPM(seen)
	w.checkGeneration(g, seen.generation)
}

// identify checks that a guest has exactly its devices, and returns them by name.
func (g *guest) identify(seen view) devices {
	if !maps.EqualFunc(seen.data, g.disks, func(got, want []byte) bool { return len(got) == len(want) }) {
		fail("a guest finds other disks or sizes", "vm %s has %v, want %v", g.name, seen.disks, g.disks.names())
	}
	found := maps.Clone(seen.disks)
	for _, nic := range g.vm().NICs {
		if d, present := seen.nics[nic.MAC]; present && slices.Contains(g.networks, nic.Network) {
			found[nic.Network] = d
		}
	}
	if len(seen.nics) != len(g.networks) || len(found) != len(g.disks)+len(g.networks) {
		fail("a guest finds other NICs", "vm %s has %v, want %v", g.name, seen.nics, g.networks)
	}
	return found
}

func (g *guest) checkDevices(found devices) {
	all := maps.Clone(found)
	for name, before := range g.devices {
		now, present := found[name]
		if !present {
			all[name] = before // a restore may bring it back
		} else if now.serial != before.serial || now.address != before.address && !g.mayMove(name, found) {
			fail("a device changes its address or serial number", "%s of vm %s was %v, and is %v", name, g.name, before, now)
		}
	}
	g.devices = all
}

// mayMove reports whether two devices have a claim to one address, because one got it while the other was absent. One gives way
// when they meet, and has it again when the guest goes back to a time before that.
func (g *guest) mayMove(name string, found devices) bool {
	for other, rival := range g.devices {
		displaced := rival.address == g.devices[name].address && found[other] == rival
		returned := rival.address == found[name].address && g.generation == ""
		if other != name && (displaced || returned) {
			return true
		}
	}
	return false
}

func (g *guest) checkSerials(seen view) {
	taken := map[string]bool{"": true}
	for _, disk := range seen.disks {
		if taken[disk.serial] {
			fail("a disk has no serial number of its own", "vm %s has %v", g.name, seen.disks)
		}
		taken[disk.serial] = true
	}
}

func (w *world) checkGeneration(g *guest, id string) {
	if g.mayRenew && id != g.generation {
		g.generation = ""
	}
	g.mayRenew = false
	switch {
	case id == "":
		fail("a guest has no generation ID", "vm %s", g.name)
	case g.generation == "" && w.generations[id] != "":
		fail("earlier or cloned disks keep their generation ID", "vm %s has %s, as vm %s had", g.name, id, w.generations[id])
	case g.generation != "" && g.generation != id:
		fail("a generation ID changes without cause", "vm %s had %s, and has %s", g.name, g.generation, id)
	}
	g.generation = id
	w.generations[id] = g.name
}
