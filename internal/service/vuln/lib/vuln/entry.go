package vuln

import (
	"slices"
	"strconv"
	"strings"
)

// entry is one range of versions of one package that an advisory affects. Empty bounds are open.
type entry struct {
	advisory                        string
	introduced, fixed, lastAffected string
	variant                         string // an edition of Ubuntu, or module streams separated by spaces
	tenths                          int    // the score; 0: unrated
	cves                            string // separated by spaces
	unknownFix                      string // "unknown" if the advisory announces a fix whose version is invalid
}

// advisory is the entries of one advisory for one package.
type advisory struct {
	entries []entry
	fixed   string // no version from this one on is affected; empty: there is no such version
}

// byNewestFix groups entries that are sorted by advisory. The advisories that may affect a version are a prefix of the result.
func byNewestFix(format Format, entries []entry) (all []advisory) {
	newestFirst := func(a, b string) int {
		if a == "" || b == "" || a == b {
			return strings.Compare(a, b)
		}
		return format.Compare(b, a)
	}
	for len(entries) > 0 {
		fixed := entries[0].fixed
		end := 1
		for ; end < len(entries) && entries[end].advisory == entries[0].advisory; end++ {
			if newestFirst(entries[end].fixed, fixed) < 0 {
				fixed = entries[end].fixed
			}
		}
		all = append(all, advisory{entries[:end], fixed})
		entries = entries[end:]
	}
	slices.SortFunc(all, func(a, b advisory) int { return newestFirst(a.fixed, b.fixed) })
	return all
}

// entryKey begins the lines of a package in a feed file.
func entryKey(distribution, release, name string) string {
	return distribution + " " + release + " " + name + "\t"
}

func (e *entry) line(key string) string {
	fields := []string{e.advisory, e.introduced, e.fixed, e.lastAffected, e.variant, strconv.Itoa(e.tenths), e.cves, e.unknownFix}
	return key + strings.Join(fields, "\t") + "\n"
}

// parseEntry reads a line without its key. It ignores further fields, so that a later release can add some.
func parseEntry(line string) (e entry, ok bool) {
	var score string
	line = strings.TrimSuffix(line, "\n")
	for _, field := range []*string{&e.advisory, &e.introduced, &e.fixed, &e.lastAffected, &e.variant, &score, &e.cves, &e.unknownFix} {
		*field, line, _ = strings.Cut(line, "\t")
	}
	var err error
	e.tenths, err = strconv.Atoi(score)
	return e, err == nil && e.tenths >= 0 && e.tenths <= scoreExploited
}

func (e *entry) contains(format Format, version string) bool {
	return (e.fixed == "" || format.Compare(version, e.fixed) < 0) &&
		(e.introduced == "" || format.Compare(version, e.introduced) >= 0) &&
		(e.lastAffected == "" || format.Compare(version, e.lastAffected) <= 0)
}

// relevance ranks the entries of one advisory for a package. Only those of the highest rank count, and none of rank 0.
func (e *entry) relevance(d *distribution, p *Package) int {
	if d.format == RPM && !e.sameStream(p) {
		return 0
	}
	if d.id != "ubuntu" {
		return 1
	}
	open := e.introduced == "" && e.fixed == "" && e.lastAffected == ""
	switch {
	case e.variant == editionFIPS && !strings.Contains(strings.ToLower(p.Name+p.Source+p.Version), editionFIPS):
		return 0
	case e.variant == editionFIPS && !open:
		return 5
	case e.variant == editionFIPS:
		return 4
	case open:
		return 1
	case e.variant == editionPro:
		return 2
	}
	return 3
}

func isModular(version string) bool { return strings.Contains(version, ".module") }

// sameStream reports whether an RPM entry is about the module stream of a package, or both are outside of modules.
func (e *entry) sameStream(p *Package) bool {
	modular := p.Module != "" || isModular(p.Version)
	switch {
	case e.fixed == "":
		return true
	case !modular || !isModular(e.fixed):
		return modular == isModular(e.fixed)
	}
	streams := strings.Fields(e.variant)
	if p.Module != "" && len(streams) > 0 {
		return slices.ContainsFunc(streams, func(stream string) bool { return strings.HasPrefix(p.Module+":", stream+":") })
	}
	// One side does not name its stream. Most streams are named after the version of their main package.
	_, installed, _ := splitVersion(p.Version)
	_, fixed, _ := splitVersion(e.fixed)
	for _, label := range append(streams, p.Module) {
		_, stream, _ := strings.Cut(label, ":")
		stream, _, _ = strings.Cut(stream, ":")
		if stream != "" && !isDigit(stream[0]) { // a rolling stream, e.g. container-tools:rhel8
			return true
		}
		installedIn := strings.HasPrefix(installed+".", stream+".")
		fixedIn := strings.HasPrefix(fixed+".", stream+".")
		if installedIn || fixedIn {
			return installedIn == fixedIn
		}
	}
	return take(&installed, isDigit) == take(&fixed, isDigit)
}
