package fsm

import (
	"time"

	"github.com/debvisor/debvisor/api"
)

// receiverEvidenceMax is how long an accepted message shows that a receiver works.
const receiverEvidenceMax = 90 * 24 * time.Hour

// ReceiverState is the state of a receiver's condition, with its error and the time of the evidence.
func ReceiverState(r Reader, receiver *api.Receiver, now time.Time) (state, failure string, at time.Time) {
	if f := ReceiverFailures.Get(r, receiver.Name); f != nil {
		return api.ConditionFailing, f.Error, f.ModifiedAt
	}
	at = ReceiverAcceptedAt(r, receiver.Name)
	if !at.IsZero() && (receiver.Heartbeat > 0 || now.Sub(at) < receiverEvidenceMax) { // of heartbeats, only failures are recorded
		return api.ConditionOK, "", at
	}
	return api.ConditionUnknown, "", at
}

// CriticalReceivers lists the receivers of the routes that take every critical alert, with all members of their rotations.
func CriticalReceivers(r Reader) (receivers []*api.Receiver) {
	var names []string
	for route := range AlertRoutes.All(r) {
		if !route.MatchesAll(api.SeverityCritical) {
			continue
		}
		names = append(names, route.To...)
		if rotation := Rotations.Get(r, route.Rotation); rotation != nil {
			for _, user := range rotation.Members() {
				names = append(names, rotation.ReceiverOf(user))
			}
		}
	}
	for _, name := range distinctNames(names) {
		if receiver := Receivers.Get(r, name); receiver != nil {
			receivers = append(receivers, receiver)
		}
	}
	return receivers
}
