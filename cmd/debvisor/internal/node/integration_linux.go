package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/telemetry"
	"github.com/debvisor/debvisor/cluster/audit"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/vault"
)

// contacts holds the result of this node's last call to each outside system. Nothing is probed.
type contacts struct{ last sync.Map }

// contact is a key of contacts. id tells an object from a deleted one of the same name.
type contact struct{ kind, name, id, part string }

func (c *contacts) note(ctx context.Context, key contact, err error) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	row := telemetry.Integration{Type: key.kind, Name: key.name, Part: key.part, State: telemetry.StateOK, At: time.Now().UTC()}
	if err != nil {
		row.State, row.Detail = telemetry.StateFailing, api.CleanText(err.Error(), api.TextLengthMax)
	}
	c.last.Store(key, row)
}

// localIntegrations lists what this node knows, and forgets deleted objects.
func (n *node) localIntegrations() (out []telemetry.Integration) {
	view := n.server.State().Read()
	for _, e := range n.exporters {
		out = append(out, e.Status()...)
	}
	for _, s := range n.streams {
		if _, sent := n.contacts.last.Load(contact{kind: telemetry.TypeAuditStream, name: s.Name}); !sent {
			out = append(out, telemetry.Integration{Type: telemetry.TypeAuditStream, Name: s.Name, State: telemetry.StateUnknown,
				Detail: "nothing sent yet"})
		}
	}
	for key, row := range n.contacts.last.Range {
		c := key.(contact)
		store, provider := fsm.SecretStores.Get(view, c.name), fsm.OIDCProviders.Get(view, c.name)
		if c.kind == telemetry.TypeAuditStream || store != nil && store.ID == c.id || provider != nil && provider.ID == c.id {
			out = append(out, row.(telemetry.Integration))
		} else {
			n.contacts.last.Delete(key)
		}
	}
	for i := range out {
		out[i].Node = n.server.Self().Name
	}
	return out
}

func (c clusterTelemetry) Integrations(ctx context.Context) telemetry.IntegrationList {
	items := []telemetry.Integration{}
	silent := c.n.gatherTelemetry(ctx, telemetryRequest{Integrations: true}, func(a *telemetryAnswer) {
		items = append(items, a.Integrations...)
	})
	view := c.n.server.State().Read()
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
	items = append(items, storedIntegrations(view)...)
	slices.SortFunc(items, func(a, b telemetry.Integration) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Part, b.Part), cmp.Compare(a.Node, b.Node))
	})
	return telemetry.IntegrationList{Items: items, Silent: silent}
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
	for s := range fsm.BackupStores.All(view) {
		state := cmp.Or(fsm.BackupStoreStates.Get(view, s.Name), &api.BackupStoreState{})
		at := state.ModifiedAt
		if state.Error != "" {
			at = state.FailedAt
		} else if state.Generation == 0 {
			at = time.Time{}
		}
		add(api.KindBackupStore, s.Name, state.Node, state.Error, "", at)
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

// watchedSink records the results of an audit stream.
type watchedSink struct {
	audit.Sink
	contacts *contacts
	name     string
}

func (s watchedSink) Send(ctx context.Context, records []api.Record) error {
	err := s.Sink.Send(ctx, records)
	s.contacts.note(ctx, contact{kind: telemetry.TypeAuditStream, name: s.name}, err)
	return err
}

// watchedStore records the results of a secret store. A missing value or a version conflict is a good answer.
type watchedStore struct {
	*vault.Store
	contacts *contacts
	row      *api.SecretStore
}

func (s watchedStore) note(ctx context.Context, err error) error {
	failure := err
	switch api.CodeOf(err) {
	case api.CodeInvalid: // refused before the store was called
		return err
	case api.CodeNotFound, api.CodeConflict:
		failure = nil
	}
	s.contacts.note(ctx, contact{kind: api.KindSecretStore, name: s.row.Name, id: s.row.ID}, failure)
	return err
}

func (s watchedStore) Read(ctx context.Context, at plugins.SecretPlace) (plugins.SecretValue, error) {
	value, err := s.Store.Read(ctx, at)
	return value, s.note(ctx, err)
}

func (s watchedStore) Version(ctx context.Context, at plugins.SecretPlace) (uint64, error) {
	version, err := s.Store.Version(ctx, at)
	return version, s.note(ctx, err)
}

func (s watchedStore) Held(ctx context.Context, at plugins.SecretPlace) (plugins.SecretValue, error) {
	value, err := s.Store.Held(ctx, at)
	return value, s.note(ctx, err)
}

func (s watchedStore) Put(ctx context.Context, at plugins.SecretPlace, value plugins.SecretValue) (uint64, error) {
	version, err := s.Store.Put(ctx, at, value)
	return version, s.note(ctx, err)
}

// watchedOIDC records the results of providers. A sign-in that is refused or still pending says nothing about their health.
type watchedOIDC struct {
	plugins.OIDC
	contacts *contacts
}

func (o watchedOIDC) note(ctx context.Context, p *api.OIDCProvider, part string, err error) error {
	if err == nil || api.CodeOf(err) == api.CodeUnavailable {
		o.contacts.note(ctx, contact{api.KindOIDC, p.Name, p.ID, part}, err)
	}
	return err
}

func (o watchedOIDC) Begin(ctx context.Context, p *api.OIDCProvider) (*plugins.OIDCBegun, error) {
	begun, err := o.OIDC.Begin(ctx, p)
	return begun, o.note(ctx, p, "authorization", err)
}

func (o watchedOIDC) BeginDevice(ctx context.Context, p *api.OIDCProvider) (*api.DeviceSignIn, error) {
	begun, err := o.OIDC.BeginDevice(ctx, p)
	return begun, o.note(ctx, p, "authorization", err)
}

func (o watchedOIDC) Finish(ctx context.Context, p *api.OIDCProvider, code string, begun plugins.OIDCBegun) (*plugins.OIDCPerson, error) {
	person, err := o.OIDC.Finish(ctx, p, code, begun)
	return person, o.note(ctx, p, "token", err)
}

func (o watchedOIDC) FinishDevice(ctx context.Context, p *api.OIDCProvider, deviceCode string) (*plugins.OIDCPerson, error) {
	person, err := o.OIDC.FinishDevice(ctx, p, deviceCode)
	return person, o.note(ctx, p, "token", err)
}
