package daemon

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/telemetry"
)

// Contacts holds the result of this node's last call to each outside system. Nothing is probed. The zero value is ready for use.
type Contacts struct{ last sync.Map }

// Contact names an outside system. ID distinguishes an object from a deleted one of the same name.
type Contact struct{ Kind, Name, ID, Part string }

// Note records the result of a call, unless its caller canceled it.
func (c *Contacts) Note(ctx context.Context, key Contact, err error) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	row := telemetry.Integration{Type: key.Kind, Name: key.Name, Part: key.Part, State: telemetry.StateOK, At: time.Now().UTC()}
	if err != nil {
		row.State = telemetry.StateFailing
		row.Detail = api.CleanText(err.Error(), api.TextLengthMax)
		row.Next = api.NextStepOf(err)
	}
	c.last.Store(key, row)
}

// All returns a copy of the results.
func (c *Contacts) All() map[Contact]telemetry.Integration {
	all := map[Contact]telemetry.Integration{}
	for key, row := range c.last.Range {
		all[key.(Contact)] = row.(telemetry.Integration)
	}
	return all
}

// Forget removes a result.
func (c *Contacts) Forget(key Contact) { c.last.Delete(key) }
