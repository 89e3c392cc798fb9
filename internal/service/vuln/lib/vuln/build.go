package vuln

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// strayAdvisoriesFrom is the size from which a source is checked for releases that it only mentions.
const strayAdvisoriesFrom = 100

// BuildOptions are the input of Build.
type BuildOptions struct {
	// Inputs are OSV advisories and the KEV list: zip and tar archives, JSON files, and directories of them.
	Inputs []string
	Dir    string // for the result and temporary files; the caller removes it
	Now    time.Time

	Previous *Feed  // provides the sources that the inputs lack; may be nil
	Base     string // SHA-256 of the cluster's feed that the result replaces
	Force    bool   // skip CheckReplacement
	// Download names the one source to take from the inputs. Downloading the same old copy again does not renew it.
	Download string
}

// Build writes a feed file in bounded memory, and opens it. Bad input is CodeInvalid.
func Build(ctx context.Context, o BuildOptions) (*Feed, error) {
	runs, err := os.CreateTemp(o.Dir, "runs-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = errors.Join(runs.Close(), os.Remove(runs.Name())) }()
	b := &builder{BuildOptions: o, lines: sorter{file: runs}, index: index{Base: o.Base}, ownAdvisories: map[[2]string]bool{}}
	if err := b.read(ctx); err != nil {
		return nil, err
	}
	if err := b.keepPrevious(); err != nil {
		return nil, err
	}
	out, err := os.CreateTemp(o.Dir, "feed-")
	if err != nil {
		return nil, err
	}
	err = b.write(out)
	if err := errors.Join(err, out.Close()); err != nil {
		return nil, fmt.Errorf("write the feed: %w", err)
	}
	return Open(out.Name())
}

type builder struct {
	BuildOptions
	lines         sorter
	index         index
	used          int                // documents
	ownAdvisories map[[2]string]bool // by source and release: an advisory is about that release alone
}

func (b *builder) read(ctx context.Context) error {
	in := inputReader{ctx: ctx, visit: b.add, buffer: bufio.NewReader(nil)}
	for _, name := range b.Inputs {
		before := b.used
		err := in.readPath(name)
		if err == nil && b.used == before {
			err = fmt.Errorf("it has no entries for %s", cmp.Or(b.Download, supportedText))
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil && b.Download != "":
			return api.Errorf(api.CodeInvalid, "invalid download: %v", err)
		case err != nil:
			return api.Errorf(api.CodeInvalid, "cannot read %s: %v", name, err).
				Do("use OSV's all.zip for a distribution, or CISA's KEV list as JSON")
		}
	}
	for i := range b.index.Sections {
		b.settleReleases(&b.index.Sections[i])
	}
	return nil
}

func (b *builder) add(d *document) error {
	if d.isKEV {
		b.addKEV(d)
		return nil
	}
	// A livepatch notice of Ubuntu has the versions of patch modules, not of packages.
	void := d.withdrawn != "" || strings.HasPrefix(d.id, "LSN-")
	d.complete()
	date := d.date()
	oneRelease := !slices.ContainsFunc(d.ranges, func(r affectedRange) bool { return r.release != d.ranges[0].release })
	var counted []string
	for _, r := range d.ranges {
		s := b.section(r.distribution.id, date)
		if s == nil {
			continue
		}
		if !slices.Contains(counted, s.Name) {
			counted = append(counted, s.Name)
			s.Advisories++
		}
		if !slices.Contains(s.Releases, r.release) {
			s.Releases = append(s.Releases, r.release)
		}
		if len(s.Releases) > api.VulnFeedReleasesMax {
			return fmt.Errorf("more than %d releases of %s", api.VulnFeedReleasesMax, s.Name)
		}
		if oneRelease {
			b.ownAdvisories[[2]string{s.Name, r.release}] = true
		}
		if void {
			continue
		}
		if err := b.lines.add(r.line(entryKey(s.Name, r.release, r.name))); err != nil {
			return err
		}
	}
	return nil
}

// addKEV keeps the newest of several lists.
func (b *builder) addKEV(d *document) {
	s := b.section(api.VulnSourceKEV, d.date())
	if s != nil && !d.date().Before(s.NewestAt) {
		s.Exploited = d.exploited
		s.Advisories = len(d.exploited)
	}
}

// section returns the section for a document of that date, or nil if the source is not wanted.
func (b *builder) section(name string, date time.Time) *section {
	if b.Download != "" && b.Download != name {
		return nil
	}
	b.used++
	if b.index.section(name) == nil {
		source := api.VulnFeedSource{Name: name, FetchedAt: b.Now.UTC().Truncate(time.Second)}
		b.index.Sections = append(b.index.Sections, section{VulnFeedSource: source})
	}
	s := b.index.section(name)
	if date.After(s.NewestAt) && date.Before(b.Now.Add(ClockSkewMax)) { // a mistyped year would make every later feed look older
		s.NewestAt = date
	}
	return s
}

// settleReleases drops releases that are only mentioned. The advisories of AlmaLinux 9 name a few packages of 8 and 10, which
// would otherwise look almost clean.
func (b *builder) settleReleases(s *section) {
	slices.SortFunc(s.Releases, Deb.Compare)
	if d := lookupDistribution(s.Name); d == nil || d.format != RPM || s.Advisories < strayAdvisoriesFrom {
		return
	}
	own := slices.DeleteFunc(slices.Clone(s.Releases), func(release string) bool { return !b.ownAdvisories[[2]string{s.Name, release}] })
	if len(own) > 0 {
		s.Releases = own
	}
}

func (b *builder) keepPrevious() error {
	if b.Previous == nil {
		return nil
	}
	for _, old := range b.Previous.index.Sections {
		next := b.index.section(old.Name)
		if next == nil {
			b.index.Sections = append(b.index.Sections, old)
		} else if b.Download != "" && IsOldCopy(next.VulnFeedSource) && next.NewestAt.Equal(old.NewestAt) {
			next.FetchedAt = old.FetchedAt
		}
	}
	if b.Force {
		return nil
	}
	return CheckReplacement(b.Previous.Sources(), b.index.sources(), b.Now)
}

func (b *builder) write(out io.Writer) error {
	slices.SortFunc(b.index.Sections, func(a, b section) int { return strings.Compare(a.Name, b.Name) })
	w, err := newFeedWriter(out, &b.index)
	if err != nil {
		return err
	}
	for i := range b.index.Sections { // only the kept sections have blocks yet
		if err := w.copyBlocks(&b.index.Sections[i], b.Previous); err != nil {
			return err
		}
	}
	if err := b.lines.merge(w.addLine); err != nil {
		return err
	}
	return w.finish()
}
