package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/debvisor/debvisor/agent/acme"
	"github.com/debvisor/debvisor/agent/hostconfig/servicecert"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control/certificate"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins/outbound"
)

const (
	tunnelACMEReady  = "acme-ready" // argument: the index of the challenges
	acmeReadyTimeout = 10 * time.Second
	acmeReadyAtOnce  = 64 // nodes
)

func (n *node) serviceCertificateService() service {
	host := n.config.hostConfig()
	return service{leader: certificate.NewAssigner(), agent: servicecert.New(servicecert.Config{
		Host: host.Host, Helper: host.Helper, Runner: n.hostRunner(), Issue: n.server.ServiceCertificate, Now: n.server.Time})}
}

func (n *node) acmeService() service {
	n.acme = acme.New(acme.Config{State: n.server.State(), Listen: n.server.ListenAddress(), Pair: n.server.ACMEPair,
		Logger: n.logger.Named("acme")})
	n.server.ServeACME(n.acme)
	return service{leader: certificate.NewACME(certificate.Config{Secrets: n.server, Network: n.acmeNetwork, Ready: n.acmeReady})}
}

func (n *node) acmeNetwork() (certificate.Network, error) {
	config, err := n.outboundConfig()
	config.AllowHTTP = false
	return certificate.Network{Transport: outbound.New(config).Transport, Dial: outbound.Dialer(config)}, err
}

// acmeReady asks every node, because the CA may connect to any of them.
func (n *node) acmeReady(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, acmeReadyTimeout)
	defer cancel()
	var group errgroup.Group
	group.SetLimit(acmeReadyAtOnce)
	for row := range fsm.Nodes.All(n.server.State().Read()) {
		group.Go(func() (err error) {
			if row.Name == n.server.Self().Name {
				err = n.answerChallenges(ctx, index)
			} else {
				err = n.tunnels.Ask(ctx, row.Name, tunnelACMEReady, index, api.TextLengthMax, new(bool))
			}
			if err != nil {
				return fmt.Errorf("node %s could not answer: %w", row.Name, err)
			}
			return nil
		})
	}
	return group.Wait()
}

func (n *node) serveACMEReady(ctx context.Context, _ string, argument json.RawMessage) (func(context.Context, net.Conn), error) {
	var index uint64
	if err := json.Unmarshal(argument, &index); err != nil {
		return nil, api.Invalid("argument", "is not an index")
	}
	if err := n.answerChallenges(ctx, index); err != nil {
		return nil, api.Errorf(api.CodeUnavailable, "%v", err)
	}
	return n.reply(true), nil
}

func (n *node) answerChallenges(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, acmeReadyTimeout)
	defer cancel()
	if err := n.server.State().Wait(ctx, index); err != nil {
		return err
	}
	return n.acme.Listen()
}

// certificateMetrics report ACME and service certificates.
type certificateMetrics struct {
	n             *node
	end, failures *prometheus.Desc
}

func newCertificateMetrics(n *node) *certificateMetrics {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("debvisor_managed_certificate_"+name, help, []string{"kind", "name", "node"}, nil)
	}
	return &certificateMetrics{n: n, end: desc("end_timestamp_seconds", "Expiry time of an ACME or service certificate."),
		failures: desc("failures", "Consecutive failed attempts to renew an ACME or service certificate.")}
}

// Describe implements prometheus.Collector.
func (m *certificateMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.end
	out <- m.failures
}

// Collect implements prometheus.Collector.
func (m *certificateMetrics) Collect(out chan<- prometheus.Metric) {
	for s := range fsm.CertificateStates.All(m.n.server.State().Read()) {
		labels := []string{s.CertificateKind(), s.Certificate, s.Node}
		out <- prometheus.MustNewConstMetric(m.failures, prometheus.GaugeValue, float64(s.Failures), labels...)
		if s.Serial != "" {
			out <- prometheus.MustNewConstMetric(m.end, prometheus.GaugeValue, float64(s.NotAfter.Unix()), labels...)
		}
	}
}
