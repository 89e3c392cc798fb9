package vmsource

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/lazy"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource/disk"
)

var (
	vmFileName = lazy.Regexp(`(?i)^[^./][^/]*\.(ovf|ova|vmx|vmtx|vma(\.(zst|gz|lzo))?)$`)
	qmFileName = lazy.Regexp(`^[^./][^/]*\.conf$`)
	vmxSetting = lazy.Regexp(`(?im)^\s*(config\.version|virtualHW\.version|memsize|encryption\.data)\s*=`)
	vmdkType   = lazy.Regexp(`(?im)^\s*createType\s*=`)
)

// findVM returns the only file of a directory that describes a VM.
func (s *Source) findVM() (string, error) {
	for _, pattern := range []*regexp.Regexp{vmFileName(), qmFileName()} {
		found := slices.DeleteFunc(slices.Clone(s.folder.names), func(name string) bool { return !pattern.MatchString(name) })
		s.choices.Main = found
		if len(found) == 1 {
			return found[0], nil
		} else if len(found) > 1 {
			return "", refuse("the directory", "contains several VMs: %s", choices(found)).Do("import one of these files")
		}
	}
	return "", refuse("the directory", "contains no .ovf, .ova, .vmx, .vma or .conf file").Do("name the directory or file of one VM")
}

func (s *Source) read(name string, o Options) (err error) {
	if name == "" {
		name, err = s.findVM()
		if err != nil {
			return err
		}
	}
	f, err := s.folder.open(name)
	if err != nil {
		return err
	}
	head, err := f.head(512)
	if err != nil {
		return err
	}
	if bytes.HasPrefix(head[min(len(head), 257):], []byte("ustar")) {
		return s.readOVA(f, o)
	}
	isUTF16 := bytes.HasPrefix(head, []byte("\xff\xfe")) || bytes.HasPrefix(head, []byte("\xfe\xff"))
	archive, err := disk.OpenArchive(s.ctx, f.Name, f.Content)
	switch {
	case err == nil:
		return s.readBackup(f, archive, o)
	case !errors.Is(err, disk.ErrNoArchive):
		return err
	case !isUTF16 && bytes.IndexByte(head, 0) >= 0, vmdkType().Match(head):
		return notAVM(name)
	}
	return s.readText(f, o)
}

func notAVM(name string) error {
	return refuse(name, "is not an OVA, OVF or VMX file, nor a Proxmox VE backup or configuration").
		Do("if it is a compressed OVA or a zip file, unpack it first[[; to import a disk, run %s]]",
			cmdline.New("volume import NAME --file FILE"))
}

func (s *Source) readText(f *File, o Options) error {
	text, err := f.text()
	if err != nil {
		return err
	}
	if strings.HasPrefix(strings.TrimSpace(text), "<") {
		return s.readPackage(f, manifestOf(f.Name), o)
	}
	if err := o.checkWithoutOVF(f.Name); err != nil {
		return err
	}
	if hasExtension(f.Name, ".vmx") || vmxSetting().MatchString(text) {
		err = s.readVMX(f, text, o)
	} else {
		err = s.readProxmox(f.Name, text, o)
	}
	s.noteUnusedFiles()
	return err
}

func (o *Options) checkWithoutOVF(file string) error {
	if o.VM != "" || o.Deployment != "" || len(o.Properties) > 0 {
		return refuse(file, "is not an OVF package").Do("omit --vm, --deployment and --property").
			Unless("vm", "omit the options for OVF packages")
	}
	return nil
}

// head returns up to n bytes, with one read.
func (f *File) head(n int64) ([]byte, error) {
	p := make([]byte, min(f.Size(), n))
	if _, err := io.ReadFull(f.Reader(), p); err != nil {
		return nil, about(f.Name, err)
	}
	return p, nil
}
