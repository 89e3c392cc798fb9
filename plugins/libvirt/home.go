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
		if source := disk.child("source"); source != nil {
			turn(source.attr("file"))
			if i := slices.IndexFunc(sources, func(s plugins.Source) bool { return s.Path == pathOf(disk) }); i >= 0 {
				setLabels(source, sources[i])
			}
		}
	}
	for _, name := range []string{"kernel", "initrd"} {
		if e := d.child("os", name); e != nil {
			turn(&e.Text)
		}
	}
	return d.encode()
}
