package vmsource

import (
	"archive/tar"
	"errors"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
)

// MembersMax limits the files of an OVA, and the lines of a manifest.
const MembersMax = 256

// finder opens a file of a package by its cleaned name.
type finder func(name string) (*File, error)

// readOVA indexes the members of a tar archive.
func (s *Source) readOVA(archive *File) error {
	members := MapFS{}
	var descriptors []string
	r := archive.Reader()
	entries := tar.NewReader(r)
	for count := 0; ; count++ {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return refuse(archive.Name, "is damaged or incomplete: %v", err).Do("copy or export it again")
		}
		name, err := localName(h.Name)
		switch {
		case err != nil:
			return err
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
	return s.readPackage(descriptor, manifest)
}

func (s *Source) readPackage(descriptor *File, manifestName string) error {
	need := func(name string) (*File, error) { return s.folder.beside(descriptor, name) }
	if err := s.readOVF(descriptor, need); err != nil {
		return err
	}
	if !s.folder.has(manifestName) {
		s.Note(Kept, "package", "not verified, because it has no manifest")
		return nil
	}
	manifest, err := s.folder.open(manifestName)
	if err != nil {
		return err
	}
	return s.readManifest(manifest, need)
}

func manifestOf(descriptor string) string {
	return strings.TrimSuffix(descriptor, path.Ext(descriptor)) + ".mf"
}

var manifestLine = regexp.MustCompile(`(?i)^(SHA1|SHA2?-?256|SHA2?-?512) ?\((.+)\) ?= ?([0-9a-f]+)$`)

// readManifest records the checksums of the package's files (DSP0243, section 5.1).
func (s *Source) readManifest(manifest *File, need finder) error {
	text, err := manifest.text()
	if err != nil {
		return err
	}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		m := manifestLine.FindStringSubmatch(line)
		if m == nil || i >= MembersMax {
			return refuse(manifest.Name, "has an invalid line %d", i+1).Allow("up to %d lines such as SHA256(FILE)= CHECKSUM", MembersMax)
		}
		f, err := need(m[2])
		if err != nil {
			return err
		}
		if slices.Contains(s.listed, f) {
			return refuse(f.Name, "is listed twice in the manifest")
		}
		f.algorithm, f.digest = strings.NewReplacer("2-", "", "-", "").Replace(strings.ToUpper(m[1])), strings.ToLower(m[3])
		s.listed = append(s.listed, f)
	}
	for _, d := range s.VM.Disks {
		if f := s.Files[d.Name]; f != nil && f.digest == "" {
			return refuse(f.Name, "is not listed in the manifest").Do("copy or export the package again")
		}
	}
	return nil
}
