package vuln

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	matcher "github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
)

// Limits of an answer.
const (
	findingsMax    = 5000 // of a report
	hitFindingsMax = 50   // of one object in a search
	binariesMax    = 50   // of one finding; a guest can list any number
)

// query calls answer with a state that is as new as the caller's.
func (s *Scanner) query(ctx context.Context, q Query, answer func(*fsm.View) error) error {
	select {
	case s.queries <- struct{}{}:
		defer func() { <-s.queries }()
	case <-ctx.Done():
		return api.Errorf(api.CodeUnavailable, "node %s is busy with other searches", s.config.Node).Do("retry")
	}
	if err := s.config.State.Wait(ctx, q.Index); err != nil {
		return err
	}
	return answer(s.config.State.Read())
}

func (s *Scanner) queryFeed(ctx context.Context, q Query, answer func(*fsm.View, *matcher.Feed) error) error {
	return s.query(ctx, q, func(view *fsm.View) error {
		feed, err := s.config.OpenFeed(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = feed.Close() }() // it was only read
		return answer(view, feed)
	})
}

func (s *Scanner) currentScan(view *fsm.View, o Object) (storedScan, error) {
	summary := o.summary(view)
	scan, err := s.store.read(o)
	if err != nil || summary == nil || summary.Basis != scan.Basis || scan.ScannedAt.IsZero() {
		return scan, api.Errorf(api.CodeConflict, inventoryLost).
			Do("[[run: %s|scan it again]]", cmdline.New("vuln scan %s/%s", o.Kind, o.name(view)))
	}
	return scan, nil
}

// annotate marks the accepted findings, and bounds their size.
func (s *Scanner) annotate(view *fsm.View, o Object, findings []api.VulnFinding) {
	now := s.config.Now()
	exceptions := fsm.VulnVerdictOf(view, o.Kind, o.ID, now).Exceptions
	for i := range findings {
		f := &findings[i]
		f.Accepted = api.ScoredVuln{ID: f.ID, Advisory: f.Advisory, Package: f.Package}.AcceptedBy(exceptions, now)
		f.Binaries = f.Binaries[:min(len(f.Binaries), binariesMax)]
	}
}

// Details matches the inventory of q.Object.
func (s *Scanner) Details(ctx context.Context, q Query) (details Details, err error) {
	err = s.queryFeed(ctx, q, func(view *fsm.View, feed *matcher.Feed) error {
		scan, err := s.currentScan(view, q.Object)
		if err != nil {
			return err
		}
		result := feed.Match(scan.Inventory, s.config.Now())
		s.annotate(view, q.Object, result.Findings)
		shown := min(len(result.Findings), findingsMax)
		details = Details{Kernel: scan.Inventory.Kernel, ScannedAt: scan.ScannedAt.UTC(), Notes: result.Notes,
			Findings: result.Findings[:shown], Omitted: len(result.Findings) - shown, Gaps: result.Gaps,
			Upgrades: matcher.Upgrades(scan.Inventory.OS, result.Findings)}
		return nil
	})
	return details, err
}

// SBOM returns the inventory of q.Object as a CycloneDX document. It needs no feed.
func (s *Scanner) SBOM(ctx context.Context, q Query) (document json.RawMessage, err error) {
	err = s.query(ctx, q, func(view *fsm.View) error {
		scan, err := s.currentScan(view, q.Object)
		if err != nil {
			return err
		}
		document, err = matcher.SBOM(q.Object.Kind+"/"+q.Object.name(view), scan.Inventory, scan.ScannedAt)
		return err
	})
	return document, err
}

// Search looks for q.CVE in the inventory of each object, and returns the results in the same order.
func (s *Scanner) Search(ctx context.Context, q Query, objects []Object) (hits []Hit, err error) {
	err = s.queryFeed(ctx, q, func(view *fsm.View, feed *matcher.Feed) error {
		for _, o := range objects {
			if err := ctx.Err(); err != nil {
				return err
			}
			hits = append(hits, s.searchOne(view, feed, o, q.CVE))
		}
		return nil
	})
	return hits, err
}

func (s *Scanner) searchOne(view *fsm.View, feed *matcher.Feed, o Object, id string) Hit {
	scan, err := s.currentScan(view, o)
	if err != nil {
		return Hit{Unknown: inventoryLost}
	}
	result := feed.Match(scan.Inventory, s.config.Now())
	hit := Hit{Unknown: result.Unknown}
	for _, f := range result.Findings {
		if len(hit.Findings) < hitFindingsMax && (strings.EqualFold(f.ID, id) || strings.EqualFold(f.Advisory, id)) {
			hit.Findings = append(hit.Findings, f)
		}
	}
	s.annotate(view, o, hit.Findings)
	return hit
}
