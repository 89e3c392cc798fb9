package libvirt

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// A merge copies the file of a redirect over the volume, so it must never be the file of another disk.
func TestARedirectNeverNamesTheFileOfAnotherDisk(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		running        bool
		wanted, drives string
		adopted        string // path of the volume at the adoption
		files          string // of the redirects
	}{
		"a block copy":                  {wanted: "vda=a vdb=b", drives: "vda=a vdb=copy", files: "copy"},
		"a block copy and a detach":     {wanted: "vda=a vdb=b", drives: "vda=copy", files: "copy"},
		"a block copy and an attach":    {wanted: "vda=a", drives: "vda=copy vdb=other", files: "copy"},
		"a disk in another's drive":     {running: true, wanted: "vda=a vdb=b vdc=c", drives: "vda=copy vdb=c", files: "copy"},
		"1.2.0: a detach and a move":    {wanted: "vda=a vdc=c-new vdd=d", drives: "vda=a vdb=c vdc=d"},
		"1.2.0: a detach and 2 moves":   {wanted: "vda=a vdc=c-new vdd=d-new", drives: "vda=a vdb=c vdc=d"},
		"1.2.0: a hot-plug and a move":  {wanted: "vda=a vdc=b vdb=c-new", drives: "vda=a vdb=b vdc=c"},
		"1.2.0: an adoption and a move": {wanted: "vda=a-new", drives: "vda=a", adopted: "a"},
	} {
		f := &found{xml: &domainXML{}, mark: &mark{}, state: libvirt.DomainShutoff}
		if c.adopted != "" {
			f.mark.Adopted = []adoptedDisk{{Path: c.adopted}}
		}
		if c.running {
			f.state = libvirt.DomainRunning
		}
		for disk := range strings.FieldsSeq(c.wanted) {
			dev, path, _ := strings.Cut(disk, "=")
			f.mark.Wanted.Disks = append(f.mark.Wanted.Disks, wantedDisk{Dev: dev, Path: path})
		}
		for disk := range strings.FieldsSeq(c.drives) {
			x := diskXML{Device: "disk", Driver: &diskDriverXML{}, Source: &diskSourceXML{}}
			x.Target.Dev, x.Source.File, _ = strings.Cut(disk, "=")
			f.xml.Devices.Disks = append(f.xml.Devices.Disks, x)
		}
		var files string
		for _, r := range f.redirects() {
			files += r.File
		}
		if files != c.files {
			t.Errorf("%s: the redirects name %q, want %q", name, files, c.files)
		}
	}
}

// A device has no modification time, so only the start of a guest on it shows that it has newer writes.
func TestAnOlderFileIsNotMergedOverADeviceThatAGuestHasUsedSince(t *testing.T) {
	t.Parallel()
	overlay := filepath.Join(t.TempDir(), "overlay")
	if err := os.WriteFile(overlay, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	disk := plugins.DiskSpec{Source: plugins.Source{Path: os.DevNull}}
	drive := diskXML{Device: "disk", Driver: &diskDriverXML{}, Source: &diskSourceXML{Dev: os.DevNull}}
	started := time.Now().Add(time.Hour).Format(time.RFC3339Nano)
	f := &found{xml: &domainXML{}, mark: &mark{Started: started}, state: libvirt.DomainShutoff}
	f.xml.Devices.Disks = []diskXML{drive}

	err := mergeRedirect(t.Context(), &guestDisks{f: f}, disk, api.Redirect{File: overlay})
	if err == nil || !strings.Contains(err.Error(), "could undo newer writes") {
		t.Errorf("got %v, want a refusal", err)
	}
}
