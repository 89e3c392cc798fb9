package httpd

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// whyCertificateNodesMax limits the nodes that one explanation covers.
const whyCertificateNodesMax = 8

func (s *Server) registerCertificateRenewals() error {
	renew := func(kind string, command fsm.Command[fsm.CertificateName], answer any, summary string) error {
		r := route{method: http.MethodPost, path: "/v1/" + kind + "s/{name}/renew", change: true, bytes: VerbBytesMax, answer: answer,
			right: authz.Right{Verb: authz.Update, Kind: kind, Scope: authz.ScopeCluster}, summary: summary,
			about: "Needs the same permissions as saving the certificate. Its certificate_state shows the result."}
		return handle(s, r, func(x *exchange, in *namedInput) error {
			view, err := x.barrier(ReadOptions{})
			if err != nil {
				return err
			}
			res, own := s.resources[kind], x.decision
			if err := x.mayUse(res, orEmpty(res.row(view, in.Name))); err != nil {
				return err
			}
			x.decision = own
			return x.change(in.Plan, command.Entry(fsm.CertificateName{Name: in.Name}), func(out fsm.Outcome) error {
				return x.stored(http.StatusOK, res, in.Name, out)
			})
		})
	}
	return errors.Join(
		renew(api.KindACMECertificate, fsm.RenewACMECertificate, api.ACMECertificate{}, "Order an ACME certificate now"),
		renew(api.KindServiceCertificate, fsm.RenewServiceCertificate, api.ServiceCertificate{}, "Rotate a service certificate now"))
}

// certificateStates lists the states with the most failures.
func (s *story) certificateStates(kind, name string) []*api.CertificateState {
	states := fsm.CertificateStatesOf(s.view, kind, name)
	slices.SortStableFunc(states, func(a, b *api.CertificateState) int { return b.Failures - a.Failures })
	return states[:min(len(states), whyCertificateNodesMax)]
}

func (s *story) renewals(kind, name string) error {
	for _, state := range s.certificateStates(kind, name) {
		if _, err := s.tell(api.KindCertificateState, state.Name, s.renewal); err != nil {
			return err
		}
	}
	return nil
}

func (s *story) renewal(r *api.Record, c *api.Change) {
	switch was, is := sides[api.CertificateState](c); {
	case len(c.After) == 0:
	case is.Failures > was.Failures:
		s.add(r, "the renewal failed%s: %s", onNode(is.Node), is.Reason)
	case is.Serial != was.Serial:
		s.add(r, "certificate %s was issued%s", is.Serial, onNode(is.Node))
	case is.RenewAt.IsZero() && !was.RenewAt.IsZero():
		s.add(r, "a renewal was requested %s", byText(r))
	}
}

func (s *story) presentRenewals(kind, name string) string {
	var parts []string
	for _, state := range s.certificateStates(kind, name) {
		parts = append(parts, state.Summary(s.x.now()))
	}
	return kind + " " + name + ": " + cmp.Or(strings.Join(parts, "; "), "no node has the labels that it selects")
}
