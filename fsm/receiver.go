package fsm

import (
	"cmp"
	"time"

	"github.com/debvisor/debvisor/api"
)

// receiverSuccesses has at most one row for each receiver.
var receiverSuccesses = table[api.ReceiverSuccess]("receiver_success", since[api.ReceiverSuccess](VersionReceiverEvidence))

func checkReceiver(tx *Tx, before, after *api.Receiver) *api.Error {
	if before != nil {
		ReceiverFailures.delete(tx, before.Name)
	}
	if after == nil {
		receiverSuccesses.delete(tx, before.Name)
	}
	return limited(Receivers)(tx, before, after)
}

// recordOutcome keeps what a message has shown about its receiver.
func recordOutcome(tx *Tx, receiver *api.Receiver, in Delivery) {
	meta := api.Meta{Name: receiver.Name}
	revision := cmp.Or(in.Revision, receiver.Modified)
	if in.Error == "" && tx.ClusterVersion() >= VersionReceiverEvidence {
		last := receiverSuccesses.Get(tx, receiver.Name)
		if last == nil || last.Revision <= revision {
			receiverSuccesses.put(tx, api.ReceiverSuccess{Meta: meta, Revision: revision})
		}
	}
	switch problem := cmp.Or(in.Error, in.Refused); {
	case revision != receiver.Modified: // it was edited while the message was under way
	case problem == "":
		ReceiverFailures.delete(tx, receiver.Name)
	default:
		ReceiverFailures.put(tx, api.ReceiverFailure{Meta: meta, Error: api.CleanText(problem, api.TextLengthMax),
			Next: api.CleanText(in.Next, api.TextLengthMax)})
	}
}

// ReceiverAcceptedAt is when a receiver last accepted a message; zero: never since it, its secrets or its plugin changed. Of a
// series of heartbeats only the first counts. A row in ReceiverFailures takes precedence: it is about the last message.
func ReceiverAcceptedAt(r Reader, name string) time.Time {
	receiver := Receivers.Get(r, name)
	if receiver == nil {
		return time.Time{}
	}
	changed := lastChangedPart(r, receiver)
	row := receiverSuccesses.Get(r, name)
	if row == nil {
		return derivedAcceptance(r, name, changed)
	}
	if row.Revision != receiver.Modified || row.Modified < changed.Modified {
		return time.Time{}
	}
	return row.ModifiedAt
}

// lastChangedPart is the newest of the rows that configure a receiver.
func lastChangedPart(r Reader, receiver *api.Receiver) *api.Meta {
	last := &receiver.Meta
	for _, key := range receiver.Secrets() {
		if secret := FindSecret(r, key); secret != nil && secret.ValueRevision() > last.Modified {
			last = &api.Meta{Modified: secret.ValueRevision(), ModifiedAt: secret.ModifiedAt}
		}
	}
	if plugin := Plugins.Get(r, receiver.Plugin); plugin != nil && plugin.Modified > last.Modified {
		last = &plugin.Meta
	}
	return last
}

// derivedAcceptance searches what cluster version 2 records: the deliveries of alerts, and the tasks of tests.
func derivedAcceptance(r Reader, name string, changed *api.Meta) (at time.Time) {
	for a := range Alerts.All(r) {
		for _, d := range a.Deliveries {
			if d.Receiver == name && d.At.After(changed.ModifiedAt) && d.At.After(at) {
				at = d.At
			}
		}
	}
	for t := range Tasks.By(r, "object", api.KindReceiver+"/"+name) {
		if t.Verb == api.TaskReceiverTest && t.State == api.TaskDone && t.Created > changed.Modified && t.ModifiedAt.After(at) {
			at = t.ModifiedAt
		}
	}
	return at
}
