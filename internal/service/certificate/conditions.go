package certificate

import (
	"cmp"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

const (
	browserWarning = 14 * 24 * time.Hour
	overdueShare   = 6         // a node's certificate is overdue in the last sixth of its life
	issueGrace     = time.Hour // for a certificate that is due to be issued
)

func judgeNodes(r *service.Report) {
	for node := range fsm.Nodes.All(r.View) {
		c := r.Check(&node.Meta, api.EventCertificateExpiring)
		own := newestOf(r.View, node)
		switch host, reported := r.Hosts[node.Name]; {
		case own != nil && own.NotAfter.Sub(r.Now) < own.NotAfter.Sub(own.CreatedAt)/overdueShare:
			c.Fail("the certificate of node %s was not renewed and expires at %s", node.Name, service.TimeText(own.NotAfter)).
				Repair(cmdline.RenewNode(node.Name))
		case !reported:
			c.Unknown("node %s has not reported on its browser certificate", node.Name).Because(api.KindNode, node.Name)
		case !host.CertificateEnd.IsZero() && host.CertificateEnd.Sub(r.Now) < browserWarning:
			c.Fail("the browser certificate of node %s expires at %s", node.Name, service.TimeText(host.CertificateEnd)).See("doctor")
			c.Manually("Replace the browser certificate that agent.hcl names on %s, or renew its ACME certificate.", node.Name)
		case own == nil:
			c.Unknown("the certificate of node %s is not on record yet", node.Name).Repair(cmdline.RenewNode(node.Name))
		default:
			c.OK("the certificate of node %s is valid until %s", node.Name, service.TimeText(own.NotAfter))
		}
	}
}

func newestOf(view *fsm.View, node *api.Node) (newest *api.Certificate) {
	for c := range fsm.Certificates.By(view, "subject", node.ID) {
		if c.Role == api.CertificateNode && c.RevokedAt.IsZero() && (newest == nil || c.NotAfter.After(newest.NotAfter)) {
			newest = c
		}
	}
	return newest
}

func judgeACME(r *service.Report) {
	for c := range fsm.ACMECertificates.All(r.View) {
		judgeRenewals(r, r.Check(&c.Meta, api.EventCertificateFailed), cmdline.RenewACMECertificate(c.Name))
	}
}

func judgeServices(r *service.Report) {
	for c := range fsm.ServiceCertificates.All(r.View) {
		judgeRenewals(r, r.Check(&c.Meta, api.EventCertificateFailed), cmdline.RenewServiceCertificate(c.Name))
	}
}

// judgeRenewals lets the worst node speak for a certificate.
func judgeRenewals(r *service.Report, c *service.Condition, renew cmdline.Command) {
	states := fsm.CertificateStatesOf(r.View, c.Kind, c.Name)
	if len(states) == 0 {
		c.Unknown("%s %s: no node has the labels that it selects", c.Kind, c.Name)
		return
	}
	c.OK("%s %s: %s", c.Kind, c.Name, summary(states[0], r.Now)).At(states[0].ModifiedAt)
	for _, s := range states {
		switch {
		case s.Failures > 0 || s.Serial != "" && r.Now.After(s.NotAfter):
			c.Fail("%s %s: %s", c.Kind, c.Name, summary(s, r.Now)).At(s.ModifiedAt)
			c.Repair(renew)
			if s.Failures > 0 {
				c.Manually("Fix the cause of the last attempt's error.")
			}
			return
		case r.Now.Sub(cmp.Or(s.RenewAt, s.ModifiedAt)) > issueGrace:
			c.Fail("%s %s was not renewed on time: %s", c.Kind, c.Name, summary(s, r.Now)).At(s.ModifiedAt)
			c.Repair(renew)
			return
		case s.RenewAt.IsZero():
			c.Unknown("%s %s: %s", c.Kind, c.Name, summary(s, r.Now))
		}
	}
}
