package vmsource

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// MembersMax limits the files of an OVA, and the lines of a manifest.
const MembersMax = 256

// finder opens a file of a package by its cleaned name. A missing one is fs.ErrNotExist.
type finder func(name string) (*File, error)

// localName cleans a name from a package, and refuses one that leaves it.
func localName(name string) (string, error) {
	cleaned := path.Clean(name)
	if !fs.ValidPath(cleaned) || strings.Contains(name, `\`) || strings.Contains(name, "://") {
		return "", refuse(name, "is a path outside the package")
	}
	return cleaned, nil
}

// readOVA indexes the members of a tar archive.
func (s *Source) readOVA(archive *File) error {
	members, descriptors, r := map[string]*File{}, []*File{}, archive.Reader()
	var manifest *File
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
		members[name] = &File{Name: name, SectionReader: io.NewSectionReader(archive, offset, h.Size)}
		if strings.EqualFold(path.Ext(name), ".ovf") {
			descriptors = append(descriptors, members[name])
		} else if strings.EqualFold(path.Ext(name), ".mf") {
			manifest = members[name]
		}
	}
	if len(descriptors) != 1 {
		return refuse(archive.Name, "contains %d .ovf files", len(descriptors)).Allow("exactly one")
	}
	return s.readPackage(descriptors[0], path.Base(descriptors[0].Name), func(name string) (*File, error) {
		if f := members[path.Join(path.Dir(descriptors[0].Name), name)]; f != nil {
			return f, nil
		} else if name == manifestOf(path.Base(descriptors[0].Name)) && manifest != nil { // under another name
			return manifest, nil
		}
		return nil, fs.ErrNotExist
	})
}

// readOVFDirectory reads a descriptor whose files are next to it.
func (s *Source) readOVFDirectory(file string, descriptor *File) error {
	root, err := os.OpenRoot(filepath.Dir(file))
	if err != nil {
		return err
	}
	s.open = append(s.open, root)
	files := map[string]*File{filepath.Base(file): descriptor}
	return s.readPackage(descriptor, filepath.Base(file), func(name string) (*File, error) {
		if files[name] != nil {
			return files[name], nil
		}
		if info, err := root.Lstat(name); err != nil {
			return nil, err
		} else if !info.Mode().IsRegular() {
			return nil, refuse(name, "is not a regular file")
		}
		f, err := root.Open(name)
		if err == nil {
			files[name], err = s.keep(name, f)
		}
		return files[name], err
	})
}

func (s *Source) readPackage(descriptor *File, name string, find finder) error {
	need := func(name string) (*File, error) {
		name, err := localName(name)
		if err != nil {
			return nil, err
		}
		f, err := find(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, refuse(name, "is missing from the package").Do("copy or export the package again")
		}
		return f, err
	}
	if err := s.readOVF(descriptor, need); err != nil {
		return err
	}
	manifest, err := find(manifestOf(name))
	if errors.Is(err, fs.ErrNotExist) {
		s.Note(Kept, "package", "not verified, because it has no manifest")
		return nil
	} else if err != nil {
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
