package libvirt

import (
	"encoding/xml"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// element is any XML, for definitions that must survive as they are but for
// what differs between two machines.
type element struct {
	XMLName  xml.Name
	Attrs    []xml.Attr `xml:",any,attr"`
	Text     string     `xml:",chardata"`
	Children []*element `xml:",any"`
}

const elementsMax = 20000 // of one definition

func parseElement(text string) (*element, error) {
	var e element
	if err := xml.Unmarshal([]byte(text), &e); err != nil {
		return nil, fmt.Errorf("decode definition: %w", err)
	}
	count := 0
	e.walk(func(child *element) {
		count++
		if len(child.Children) > 0 {
			child.Text = "" // white space between elements
		}
	})
	if count > elementsMax {
		return nil, api.Errorf(api.CodeLimit, "a definition has %d elements", count).Allow("at most %d", elementsMax)
	}
	return &e, nil
}

func (e *element) walk(see func(*element)) {
	see(e)
	for _, c := range e.Children {
		c.walk(see)
	}
}

// child finds the element at a path of names, or nil.
func (e *element) child(path ...string) *element {
	for _, name := range path {
		i := slices.IndexFunc(e.Children, func(c *element) bool { return c.XMLName.Local == name })
		if i < 0 {
			return nil
		}
		e = e.Children[i]
	}
	return e
}

func (e *element) drop(name string) {
	e.Children = slices.DeleteFunc(e.Children, func(c *element) bool { return c.XMLName.Local == name })
}

func (e *element) attr(name string) *string {
	for i := range e.Attrs {
		if e.Attrs[i].Name.Local == name {
			return &e.Attrs[i].Value
		}
	}
	return nil
}

// setAttr sets an attribute, or removes it if the value is empty.
func (e *element) setAttr(name, value string) {
	e.Attrs = slices.DeleteFunc(e.Attrs, func(a xml.Attr) bool { return a.Name.Local == name })
	if value != "" {
		e.Attrs = append(e.Attrs, xml.Attr{Name: xml.Name{Local: name}, Value: value})
	}
}

// elementOf converts typed XML.
func elementOf(name string, typed any) (*element, error) {
	var text strings.Builder
	if err := xml.NewEncoder(&text).EncodeElement(typed, xml.StartElement{Name: xml.Name{Local: name}}); err != nil {
		return nil, fmt.Errorf("encode %s: %w", name, err)
	}
	return parseElement(text.String())
}

// immovable lists the devices of a guest that are tied to its machine.
func immovable(d *element) []string {
	devices := d.child("devices")
	if devices == nil {
		return nil
	}
	var out []string
	for _, c := range devices.Children {
		switch c.XMLName.Local {
		case "hostdev":
			out = append(out, "a passed-through host device (hostdev)")
		case "filesystem", "redirdev", "shmem", "nvdimm", "lease", "parallel":
			out = append(out, c.XMLName.Local)
		case "serial", "console":
			if kind := c.attr("type"); kind == nil || *kind != "pty" {
				out = append(out, c.XMLName.Local+" connected to a host resource")
			}
		case "memory":
			if model := c.attr("model"); model == nil || *model != "dimm" || c.child("source") != nil {
				out = append(out, "a memory device that is not a plain DIMM")
			}
		case "disk":
			if !movable(c) {
				out = append(out, "a disk that is not a file, block device or Ceph image")
			}
		case "interface":
			if kind := c.attr("type"); kind == nil || *kind != "bridge" {
				out = append(out, "a NIC that is not on a bridge")
			}
		}
	}
	return out
}

// filesOf lists the files of volumes and images that a definition names. The
// guest's own files are made anew by the destination.
func filesOf(d *element, own string) []plugins.FileUse {
	var out []plugins.FileUse
	for _, name := range []string{"kernel", "initrd"} {
		if e := d.child("os", name); e != nil && !isXenGRUB(e.Text) {
			out = append(out, plugins.FileUse{Path: e.Text, Drive: name})
		}
	}
	for _, disk := range disksOf(d) {
		if path := pathOf(disk); path != "" && !strings.HasPrefix(path, own+"/") {
			use := plugins.FileUse{Path: path, Writable: disk.child("readonly") == nil}
			if target := disk.child("target"); target != nil && target.attr("dev") != nil {
				use.Drive = *target.attr("dev")
			}
			out = append(out, use)
		}
	}
	return out
}

func disksOf(d *element) []*element {
	var out []*element
	if devices := d.child("devices"); devices != nil {
		for _, c := range devices.Children {
			if c.XMLName.Local == "disk" {
				out = append(out, c)
			}
		}
	}
	return out
}

// targetsOf names the drives whose files are to be copied.
func targetsOf(d *element, paths []string) []string {
	var out []string
	for _, disk := range disksOf(d) {
		target := disk.child("target")
		if target != nil && target.attr("dev") != nil && slices.Contains(paths, pathOf(disk)) {
			out = append(out, *target.attr("dev"))
		}
	}
	return out
}

// movable reports whether the bytes of a disk can be found from another machine,
// or copied there.
func movable(disk *element) bool {
	kind, source := disk.attr("type"), disk.child("source")
	switch {
	case kind == nil:
		return false
	case *kind == "network":
		return source != nil && source.attr("protocol") != nil && *source.attr("protocol") == protocolRBD
	}
	return *kind == "file" || *kind == "block"
}

// pathOf is the plugins.Source.Path of a disk; empty: it has none.
func pathOf(disk *element) string {
	source := disk.child("source")
	if source == nil {
		return ""
	}
	for _, name := range []string{"file", "dev"} {
		if path := source.attr(name); path != nil {
			return *path
		}
	}
	if protocol, name := source.attr("protocol"), source.attr("name"); protocol != nil && name != nil && *protocol == protocolRBD {
		return "rbd:" + *name
	}
	return ""
}

// setSource makes a disk use what its volume or image is on this machine. How
// Ceph is reached is this machine's too.
func setSource(disk *element, source plugins.Source) error {
	kind, x := sourceXML(source)
	if have := disk.attr("type"); have == nil || *have != kind {
		return errors.New("one of its disks has a different type on this node")
	}
	made, err := elementOf("source", x)
	if err != nil {
		return err
	}
	old := disk.child("source")
	disk.drop("auth")
	old.Children = slices.DeleteFunc(old.Children, func(c *element) bool { return c.XMLName.Local == "host" || c.XMLName.Local == "auth" })
	old.Children = append(made.Children, old.Children...)
	setLabels(old, source)
	for _, a := range made.Attrs {
		if have := old.attr(a.Name.Local); have != nil {
			*have = a.Value
		}
	}
	return nil
}

// here is what a definition from another machine becomes on this one.
type here struct {
	in       plugins.Arrival
	theirDir string // of the guest's own files at the other end
	dir      string // here
	emulator string
	virtType string
	monitor  string // for the supervisor; empty: the guest is not guarded here

	firmwareDir string // Config.FirmwareDir
}

// rewrite makes the definition of another machine one of this machine: the
// files of volumes and images where they are here, the guest's own files in this
// machine's directory, and the mark with the new gen. Whatever else it names of
// its machine is refused.
func (h here) rewrite(text string) (string, error) {
	d, err := parseElement(text)
	if err != nil {
		return "", err
	}
	typed, err := decodeDomain(text)
	if err != nil {
		return "", err
	}
	wrong := func(format string, args ...any) error {
		return api.Errorf(api.CodeConflict, format, args...).On(api.KindVM, h.in.Name)
	}
	old := typed.markOf(h.in.ClusterID)
	switch {
	case d.XMLName.Local != "domain" || typed.UUID != h.in.ID || old == nil:
		return "", wrong("the source sent a different VM")
	case typed.Type != h.virtType:
		return "", wrong("the VM runs on %q, but this node uses %q", typed.Type, h.virtType)
	}
	if found := immovable(d); len(found) > 0 {
		return "", wrong("it has devices that cannot be migrated: %s", strings.Join(found, ", "))
	}
	if e := d.child("devices", "emulator"); e != nil {
		e.Text = h.emulator
	}
	if err := h.setFirmware(d); err != nil {
		return "", err
	}
	for _, name := range []string{"kernel", "initrd"} {
		if e := d.child("os", name); e != nil && !isXenGRUB(e.Text) {
			source, ok := h.in.Files[e.Text]
			if !ok {
				return "", wrong("its %s was not announced", name)
			}
			e.Text = source.Path
		}
	}
	for _, disk := range disksOf(d) {
		disk.drop("backingStore")
		disk.drop("mirror")
		if driver := disk.child("driver"); driver != nil {
			driver.setAttr("io", "") // this host chooses its own
		}
		path := pathOf(disk)
		if path == "" || strings.HasPrefix(path, h.theirDir+"/") {
			continue // below
		}
		found, ok := h.in.Files[path]
		if !ok {
			return "", wrong("it uses a disk that was not announced")
		}
		if err := setSource(disk, found); err != nil {
			return "", wrong("%v", err)
		}
	}
	d.walk(h.moveOwn)
	dropDynamicLabels(d)
	m := *old
	m.Gen, m.Guarded, m.Wanted.Disks = h.in.Gen, h.in.Guarded, slices.Clone(old.Wanted.Disks)
	for i := range m.Wanted.Disks {
		if found, ok := h.in.Files[m.Wanted.Disks[i].Path]; ok {
			m.Wanted.Disks[i].Path = found.Path
		}
	}
	if old.Wanted.hash() == old.Hash { // an edit of the mark goes on to show
		m.Hash = m.Wanted.hash()
	}
	return h.finish(d, &m)
}

// moveOwn turns the paths of the guest's own files.
func (h here) moveOwn(e *element) {
	turn := func(s string) string {
		if rest, ok := strings.CutPrefix(s, h.theirDir+"/"); ok && filepath.IsLocal(rest) {
			return filepath.Join(h.dir, rest)
		}
		return s
	}
	if len(e.Children) == 0 {
		e.Text = turn(e.Text)
	}
	for i := range e.Attrs {
		e.Attrs[i].Value = turn(e.Attrs[i].Value)
	}
}

// finish writes the definition with its mark.
func (h here) finish(d *element, m *mark) (string, error) {
	m.XMLName = markName()
	raw, err := xml.Marshal(m)
	if err != nil {
		return "", fmt.Errorf("encode mark: %w", err)
	}
	var marked element
	if err := xml.Unmarshal(raw, &marked); err != nil {
		return "", fmt.Errorf("decode mark: %w", err)
	}
	if err := d.setMonitor(h.monitor); err != nil {
		return "", err
	}
	if err := d.setDedicated(h.in.Dedicated); err != nil {
		return "", err
	}
	if h.virtType == AccelXen {
		if err := h.localizeXen(d); err != nil {
			return "", err
		}
	}
	d.drop("metadata")
	d.Children = append(d.Children, &element{XMLName: xml.Name{Local: "metadata"}, Children: []*element{&marked}})
	return d.encode()
}

// setMonitor gives QEMU the monitor for a supervisor; an empty path: it has none. Of the other settings that bypass libvirt, only
// the SMBIOS UUID and the physical slots stay.
func (e *element) setMonitor(path string) error {
	text, err := e.encode()
	if err != nil {
		return err
	}
	typed, err := decodeDomain(text)
	if err != nil {
		return err
	}
	slots := overrideOf(typed.Override.ports())
	own, err := elementOf("domain", domainXML{Arguments: ownArguments(path, e.smbiosUUID(), slots), Override: slots})
	if err != nil {
		return err
	}
	for _, name := range []string{"commandline", "override"} {
		e.drop(name)
		if fresh := own.child(name); fresh != nil {
			e.Children = append(e.Children, fresh)
		}
	}
	return nil
}

// withMonitor is setMonitor for the text of a definition.
func withMonitor(text, path string) (string, error) {
	d, err := parseElement(text)
	if err != nil {
		return "", err
	}
	if err := d.setMonitor(path); err != nil {
		return "", err
	}
	return d.encode()
}

// encode writes the element. Its name spaces are declared anew where they are
// used.
func (e *element) encode() (string, error) {
	e.walk(func(e *element) {
		e.Attrs = slices.DeleteFunc(e.Attrs, func(a xml.Attr) bool { return a.Name.Local == "xmlns" || a.Name.Space == "xmlns" })
	})
	out, err := xml.Marshal(e)
	if err != nil {
		return "", fmt.Errorf("encode definition: %w", err)
	}
	return string(out), nil
}
