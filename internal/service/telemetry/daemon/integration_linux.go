package daemon

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/telemetry"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/backup"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

// localIntegrations lists what this node knows, and forgets deleted objects.
func (d *service) localIntegrations() (out []telemetry.Integration) {
	view := d.node.Cluster.State().Read()
	for _, e := range d.config.Exporters {
		out = append(out, e.Status()...)
	}
	contacts := d.node.Contacts.All()
	for _, name := range d.config.AuditStreams {
		if _, sent := contacts[daemon.Contact{Kind: telemetry.TypeAuditStream, Name: name}]; !sent {
			out = append(out, telemetry.Integration{Type: telemetry.TypeAuditStream, Name: name, State: telemetry.StateUnknown,
				Detail: "nothing sent yet"})
		}
	}
	for c, row := range contacts {
		if configured(view, c) {
			out = append(out, row)
		} else {
			d.node.Contacts.Forget(c)
		}
	}
	for i := range out {
		out[i].Node = d.node.Name
	}
	return out
}

func configured(view *fsm.View, c daemon.Contact) bool {
	switch c.Kind {
	case api.KindSecretStore:
		store := fsm.SecretStores.Get(view, c.Name)
		return store != nil && store.ID == c.ID
	case api.KindOIDC:
		provider := fsm.OIDCProviders.Get(view, c.Name)
		return provider != nil && provider.ID == c.ID
	case api.KindLDAP:
		provider := fsm.LDAPProviders.Get(view, c.Name)
		return provider != nil && provider.ID == c.ID
	case telemetry.TypeAssistant:
		assistant := fsm.Monitoring(view).Assistant
		return assistant != nil && assistant.Model == c.Name && assistant.URL == c.ID
	}
	return true
}

func (d *service) Integrations(ctx context.Context) telemetry.IntegrationList {
	items := []telemetry.Integration{}
	silent := d.gatherTelemetry(ctx, telemetryRequest{Integrations: true}, func(a *telemetryAnswer) {
		items = append(items, a.Integrations...)
	})
	view := d.node.Cluster.State().Read()
	unused := func(kind, name string) {
		if !slices.ContainsFunc(items, func(i telemetry.Integration) bool { return i.Type == kind && i.Name == name }) {
			items = append(items, telemetry.Integration{Type: kind, Name: name, State: telemetry.StateUnknown,
				Detail: "not used since the agents started"})
		}
	}
	for s := range fsm.SecretStores.All(view) {
		unused(api.KindSecretStore, s.Name)
	}
	for p := range fsm.OIDCProviders.All(view) {
		unused(api.KindOIDC, p.Name)
	}
	for p := range fsm.LDAPProviders.All(view) {
		unused(api.KindLDAP, p.Name)
	}
	if assistant := fsm.Monitoring(view).Assistant; assistant != nil {
		unused(telemetry.TypeAssistant, assistant.Model)
	}
	items = append(items, storedIntegrations(view)...)
	items = append(items, d.backupStores(ctx, view)...)
	slices.SortFunc(items, func(a, b telemetry.Integration) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Part, b.Part), cmp.Compare(a.Node, b.Node))
	})
	return telemetry.IntegrationList{Items: items, Silent: silent}
}

func (d *service) backupStores(ctx context.Context, view *fsm.View) (out []telemetry.Integration) {
	if fsm.BackupStores.Len(view) == 0 {
		return nil
	}
	protection := backup.Protection(d.node.API().Evidence(ctx, view))
	for state := range fsm.BackupStoreStates.All(view) {
		if fsm.BackupStores.Get(view, state.Name).ForStandbys() { // it is no outside system
			continue
		}
		_, v := protection.Store(state)
		row := telemetry.Integration{Type: api.KindBackupStore, Name: state.Name, Node: state.Node, State: v.State, At: v.At}
		if v.State != api.ConditionOK {
			row.Detail = v.Reason
		}
		out = append(out, row)
	}
	return out
}

// storedIntegrations are the systems whose health is in the replicated state.
func storedIntegrations(view *fsm.View) (out []telemetry.Integration) {
	add := func(kind, name, node, failure, note string, at time.Time) {
		row := telemetry.Integration{Type: kind, Name: name, Node: node, State: telemetry.StateOK, Detail: note, At: at}
		if failure != "" {
			row.State, row.Detail = telemetry.StateFailing, failure
		} else if at.IsZero() && kind != api.KindReceiver {
			row.State, row.Detail = telemetry.StateUnknown, "not checked yet"
		}
		out = append(out, row)
	}
	for b := range fsm.Boards.All(view) {
		said := cmp.Or(fsm.Nodes.Get(view, b.Name), &api.Node{}).Board
		add(api.KindBoard, b.Name, said.Node, said.Reason, said.Warning, said.At)
	}
	for r := range fsm.Receivers.All(view) {
		failure := cmp.Or(fsm.ReceiverFailures.Get(view, r.Name), &api.ReceiverFailure{})
		add(api.KindReceiver, r.Name, "", failure.Error, "no failed delivery", failure.ModifiedAt)
	}
	return out
}
