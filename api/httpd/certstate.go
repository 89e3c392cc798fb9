package httpd

import (
	"errors"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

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
