package certificate

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/confidential"
	"github.com/debvisor/debvisor/internal/service"
)

// whyCertificateNodesMax limits the nodes that one explanation covers.
const whyCertificateNodesMax = 8

func why(kind string) service.Why {
	return service.Why{
		Summary: func(s *service.Story, name string) string { return presentRenewals(s, kind, name) },
		Related: func(s *service.Story, name string) error { return renewals(s, kind, name) },
	}
}

// certificateStates lists the states with the most failures.
func certificateStates(s *service.Story, kind, name string) []*api.CertificateState {
	states := fsm.CertificateStatesOf(s.View, kind, name)
	slices.SortStableFunc(states, func(a, b *api.CertificateState) int { return b.Failures - a.Failures })
	return states[:min(len(states), whyCertificateNodesMax)]
}

func renewals(s *service.Story, kind, name string) error {
	for _, state := range certificateStates(s, kind, name) {
		if err := s.EachChange(api.KindCertificateState, state.Name, renewal); err != nil {
			return err
		}
	}
	return nil
}

func renewal(s *service.Story, r *api.Record, c *api.Change) {
	switch was, is := service.Sides[api.CertificateState](c); {
	case len(c.After) == 0:
	case is.Failures > was.Failures:
		s.Add(r, "the renewal failed%s: %s", service.OnNode(is.Node), is.Reason)
	case is.Serial != was.Serial:
		s.Add(r, "certificate %s was issued%s", is.Serial, service.OnNode(is.Node))
	case is.RenewAt.IsZero() && !was.RenewAt.IsZero():
		s.Add(r, "a renewal was requested %s", service.ByText(r))
	}
}

func presentRenewals(s *service.Story, kind, name string) string {
	var parts []string
	for _, state := range certificateStates(s, kind, name) {
		parts = append(parts, summary(state, s.Caller.Now()))
	}
	return kind + " " + name + ": " + cmp.Or(strings.Join(parts, "; "), "no node has the labels that it selects")
}

// summary is for readers who may not change the certificate, so it omits what its reload command printed.
func summary(s *api.CertificateState, now time.Time) string {
	return confidential.WithoutOutput(s.Summary(now))
}
