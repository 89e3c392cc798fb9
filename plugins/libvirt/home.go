package libvirt

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/plugins"
)

// broughtHome is the description of a guest with its files where they are on this
// machine: a snapshot with memory may be gone back to where the guest has moved since.
// dir is that of its own files.
func broughtHome(machine string, domain plugins.DomainSpec, dir string) (string, error) {
	d, err := parseElement(machine)
	if err != nil {
		return "", err
	}
	dropDynamicLabels(d)
	if err := d.setDedicated(domain.Dedicated); err != nil {
		return "", err
	}
	theirs := ""
	d.walk(func(e *element) {
		for _, a := range e.Attrs {
			if home, ok := strings.CutSuffix(a.Value, "/"+consoleFile); ok && filepath.Base(home) == domain.ID {
				theirs = home
			}
		}
	})
	if theirs != "" {
		d.walk(here{theirDir: theirs, dir: dir}.moveOwn)
	}
	paths, sources := localPaths(domain), sourcesOf(domain)
	turn := func(path *string) { // a file is named after its volume or image on every machine
		for _, now := range paths {
			if path != nil && filepath.Base(*path) == filepath.Base(now) {
				*path = now
			}
		}
	}
	for _, disk := range disksOf(d) {
		disk.drop("backingStore") // the file says what it lies on now
		insertCurrentISO(disk, domain)
		if source := disk.child("source"); source != nil {
			turn(source.attr("file"))
			if i := slices.IndexFunc(sources, func(s plugins.Source) bool { return s.Path == pathOf(disk) }); i >= 0 {
				setLabels(source, sources[i])
			}
		}
	}
	if e := d.child("os", "kernel"); e != nil && domain.Boot != nil {
		e.Text = domain.Boot.Kernel
	}
	if e := d.child("os", "initrd"); e != nil && domain.Boot != nil {
		e.Text = domain.Boot.Initrd
	}
	return d.encode()
}

// insertCurrentISO gives a saved CD-ROM drive the file that it has now, or none. Its image may have been deleted or uploaded again.
func insertCurrentISO(drive *element, domain plugins.DomainSpec) {
	alias := drive.child("alias")
	source := drive.child("source")
	if alias == nil || source == nil || source.attr("file") == nil {
		return
	}
	for _, c := range domain.CDROMs {
		switch {
		case cdromAlias(c.Name) != alias.value("name"):
		case c.Source.Path == "":
			drive.drop("source")
		default:
			source.setAttr("file", c.Source.Path)
		}
	}
}
