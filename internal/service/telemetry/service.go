package telemetry

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/telemetry"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// successAgeMax is how long a successful call counts as evidence. Outside systems are not probed.
const successAgeMax = 7 * 24 * time.Hour

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{Routes: []service.Route{pprofRoute(), journalRoute()}, Conditions: map[string]service.Judge{
		api.KindSecretStore: judgeSecretStores,
		api.KindOIDC:        judgeProviders,
		api.KindNode:        judgeStreams,
	}}
}

func judgeSecretStores(r *service.Report) {
	for s := range fsm.SecretStores.All(r.View) {
		c := r.Check(&s.Meta, api.EventIntegrationFailed)
		judgeNewestCall(r, c)
		for _, node := range slices.Sorted(maps.Keys(r.Hosts)) {
			for _, call := range r.Hosts[node].Integrations {
				// Reads succeed until the token expires.
				if call.Type == c.Kind && call.Name == c.Name && failsVaultCheck(call) {
					judgeCall(r, c, c.Kind+" "+c.Name, call)
				}
			}
		}
	}
}

func failsVaultCheck(call telemetry.Integration) bool {
	return call.State == telemetry.StateFailing && (call.Part == telemetry.PartToken || call.Type == telemetry.TypeVault)
}

func judgeProviders(r *service.Report) {
	for p := range fsm.OIDCProviders.All(r.View) {
		judgeNewestCall(r, r.Check(&p.Meta, api.EventIntegrationFailed))
	}
}

// judgeNewestCall takes the newest call of any node, because a node that failed once may never call again.
func judgeNewestCall(r *service.Report, c *service.Condition) {
	var newest telemetry.Integration
	for _, host := range r.Hosts {
		for _, call := range host.Integrations {
			if call.Type == c.Kind && call.Name == c.Name && call.Part != telemetry.PartToken && call.At.After(newest.At) {
				newest = call
			}
		}
	}
	judgeCall(r, c, c.Kind+" "+c.Name, newest)
}

// judgeStreams judges the exporters and audit streams, which each node configures for itself.
func judgeStreams(r *service.Report) {
	for node := range fsm.Nodes.All(r.View) {
		host, reported := r.Hosts[node.Name]
		if !reported {
			r.Check(&node.Meta, api.EventIntegrationFailed).Unknown("node %s has not reported on its exporters", node.Name).
				Because(api.KindNode, node.Name)
		}
		for _, call := range host.Integrations {
			// The language model is called only on request, so an alert about it would not resolve when it is back.
			if call.Type == api.KindSecretStore || call.Type == api.KindOIDC || call.Type == api.KindLDAP || call.Type == telemetry.TypeAssistant {
				continue
			}
			name := strings.TrimSpace(call.Type + " " + call.Name + " " + call.Part)
			judgeCall(r, r.Check(&node.Meta, api.EventIntegrationFailed).With("integration", name), name, call)
		}
	}
}

func judgeCall(r *service.Report, c *service.Condition, name string, call telemetry.Integration) {
	c.See("integration status")
	switch {
	case call.Type == telemetry.TypeMigrationNetwork:
		c.Fail("node %s cannot reach %s in the migration network %s%s",
			call.Node, call.Part, call.Name, service.ReasonText(call.Detail))
		c.Manually("Repair that link, and open the node port on it; or clear the cluster's migration_network.")
	case failsVaultCheck(call):
		c.Fail("the check of %s fails%s%s", name, service.OnNode(call.Node), service.ReasonText(call.Detail))
		c.Manually("%s Until then, do not restart the nodes or VMs that depend on it.",
			service.OwnStep(call.Next, "Bring Vault back, or replace the credential with one that does not expire."))
	case call.State == telemetry.StateFailing:
		c.Fail("the last call to %s failed%s%s", name, service.OnNode(call.Node), service.ReasonText(call.Detail))
		c.Manually("%s The next successful call ends this.",
			service.OwnStep(call.Next, "Bring the external service back, or correct its address and credentials."))
	case call.State == telemetry.StateOK && r.Now.Sub(call.At) < successAgeMax:
		c.OK("the last call to %s succeeded%s", name, service.OnNode(call.Node))
	default:
		c.Unknown("%s has not been called recently%s", name, service.OnNode(call.Node))
	}
	c.At(call.At)
}
