package vmsource

import (
	"archive/tar"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// MembersMax limits the files of an OVA, and the lines of a manifest.
const MembersMax = 1024

const memberNameMax = 1024 // bytes

// tarSource remembers an error of the file, which is no damage of the archive.
type tarSource struct {
	*io.SectionReader
	err error
}

func (t *tarSource) Read(p []byte) (int, error) {
	n, err := t.SectionReader.Read(p)
	if err != nil && err != io.EOF { //nolint:errorlint // a wrapped EOF is that of a connection
		t.err = err
	}
	return n, err
}

// readOVA indexes the members of a tar archive.
func (s *Source) readOVA(archive *File, o Options) error {
	members := MapFS{}
	var descriptors []string
	r := &tarSource{SectionReader: archive.Reader()}
	entries := tar.NewReader(r)
	for count := 0; ; count++ {
		h, err := entries.Next()
		if r.err != nil {
			return about(archive.Name, r.err)
		}
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return refuse(archive.Name, "is damaged or incomplete: %v", err).Do("copy or export it again")
		}
		name, err := localName(strings.Clone(h.Name)) // h.Name may be a part of a large header
		switch {
		case err != nil:
			return err
		case len(name) > memberNameMax:
			return refuse(name, "is too long for the name of a file")
		case count == MembersMax:
			return refuse(archive.Name, "has too many files").Allow("at most %d", MembersMax)
		case h.Typeflag == tar.TypeDir, h.Typeflag == tar.TypeXGlobalHeader, strings.HasPrefix(path.Base(name), "._"): // macOS attributes
			continue
		case h.Typeflag != tar.TypeReg || h.PAXRecords["GNU.sparse.major"]+h.PAXRecords["GNU.sparse.size"] != "":
			return refuse(name, "is a link, device or sparse file, which an OVA must not contain")
		case members[name] != nil:
			return refuse(name, "occurs twice in the archive")
		}
		offset, _ := r.Seek(0, io.SeekCurrent) // cannot fail
		members[name] = io.NewSectionReader(archive, offset, h.Size)
		if hasExtension(name, ".ovf") {
			descriptors = append(descriptors, name)
		}
	}
	if len(descriptors) != 1 {
		return refuse(archive.Name, "contains %d .ovf files", len(descriptors)).Allow("exactly one")
	}
	s.folder = &folder{fs: members, names: members.Names(), opened: map[string]*File{}}
	descriptor, err := s.folder.open(descriptors[0])
	if err != nil {
		return err
	}
	manifest := manifestOf(descriptor.Name)
	for _, name := range s.folder.names {
		if !s.folder.has(manifest) && hasExtension(name, ".mf") {
			manifest = name
		}
	}
	return s.readPackage(descriptor, manifest, o)
}

func (s *Source) readPackage(descriptor *File, manifestName string, options Options) error {
	o, err := s.readOVF(descriptor, options)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(s.folder.names, func(name string) bool { return strings.EqualFold(name, manifestName) })
	if i < 0 {
		s.Note(Kept, "package", "not verified, because it has no manifest")
		s.noteUnusedFiles()
		return nil
	}
	manifest, err := s.folder.open(s.folder.names[i])
	if err != nil {
		return err
	}
	s.noteUnusedFiles()
	if err := o.readManifest(manifest); err != nil {
		return err
	}
	return s.verifyListed(s.ctx, DescriptorBytesMax)
}

func manifestOf(descriptor string) string {
	return strings.TrimSuffix(descriptor, path.Ext(descriptor)) + ".mf"
}

var manifestLine = lazy.Regexp(`(?i)^(SHA1|SHA2?-?256|SHA2?-?512) ?\((.+)\) ?= ?([0-9a-f]+)$`)

// readManifest records the checksums of the package's files (DSP0243, section 5.1).
func (o *ovf) readManifest(manifest *File) error {
	text, err := manifest.text()
	if err != nil {
		return err
	}
	for i, line := range strings.SplitN(api.UnixLines(text), "\n", MembersMax+1) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		m := manifestLine().FindStringSubmatch(line)
		if m == nil || i >= MembersMax {
			return refuse(manifest.Name, "has an invalid line %d", i+1).Allow("up to %d lines such as SHA256(FILE)= CHECKSUM", MembersMax)
		}
		files, err := o.listedFiles(m[2])
		if err != nil {
			return err
		}
		for _, f := range files {
			if f.digest != "" {
				return refuse(f.Name, "is listed twice in the manifest")
			}
			o.expect(f, strings.NewReplacer("2-", "", "-", "").Replace(strings.ToUpper(m[1])), m[3])
		}
	}
	for _, d := range o.VM.Disks {
		if f := o.Files[d.Name].unlisted(); f != nil {
			return refuse(f.Name, "is not listed in the manifest").Do("copy or export the package again")
		}
	}
	return nil
}

// listedFiles returns the files that a line of the manifest applies to: none if it belongs to another VM.
func (o *ovf) listedFiles(reference string) (joined []*File, err error) {
	for _, f := range o.Files {
		if f.chunks != nil && f.Name == path.Join(path.Dir(o.descriptor.Name), reference) {
			joined = append(joined, f)
		}
	}
	name, err := o.resolveURL(reference)
	if joined != nil || o.several && o.folder.opened[name] == nil {
		return joined, nil
	}
	if err != nil {
		return nil, err
	}
	f, err := o.folder.open(name)
	return []*File{f}, err
}

// unlisted returns a file with data of this disk that has no checksum, or nil.
func (f *File) unlisted() *File {
	if f == nil || f.digest == "" && f.chunks == nil {
		return f
	}
	parts := f.parts
	if f.digest == "" {
		parts = slices.Concat(parts, f.chunks)
	}
	if i := slices.IndexFunc(parts, func(part *File) bool { return part.digest == "" }); i >= 0 {
		return parts[i]
	}
	return nil
}
