package httpd

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/emptyfilter"
)

// putEntry turns a request body into the entry that stores it, and returns the object's key. It decodes strictly,
// lets settle complete the Meta, normalizes spellings, and checks the object. Every put passes through it,
// whether it is planned, proposed alone, or part of an apply.
func (x *exchange) putEntry(res resourceOf, raw []byte, settle func(*api.Meta) error) (fsm.Entry, string, error) {
	o, err := res.decode(withoutStatus(res.kind().Name, raw))
	if err != nil {
		return fsm.Entry{}, "", err
	}
	if err := settle(o.Head()); err != nil {
		return fsm.Entry{}, "", err
	}
	o, err = x.withoutPlaceholders(res, o, raw)
	if err != nil {
		return fsm.Entry{}, "", err
	}
	input.Normalize(o) // after settle, because a default may depend on the name
	if x.copies {
		emptyfilter.Omit(o)
	}
	kind := res.kind()
	key := kind.Key(o.Head().Tenant, o.Head().Name)
	if refusal := api.RefuseAliasAsName(kind.Name, o.Head().Name); refusal != nil {
		return fsm.Entry{}, "", refusal.On(kind.Name, key)
	}
	if err = o.Validate(); err == nil {
		err = x.checkInput(res, o, x.now())
	}
	if store, ok := o.(*api.BackupStore); ok && err == nil {
		err = x.reviewRecoveryKeys(store)
	}
	if err != nil {
		e := *api.AsError(err)
		return fsm.Entry{}, "", e.OnMissing(kind.Name, key)
	}
	entry, err := res.entry(o)
	return entry, key, err
}

// checkKeyNetworks normalizes and checks the networks from which a key may be used.
func checkKeyNetworks(list, stored []string) error {
	input.Networks(list)
	for _, text := range list {
		if err := input.CheckNetwork("addresses", text); err != nil && !slices.Contains(stored, text) {
			return err
		}
	}
	return nil
}

// object is the stored object; nil if there is none.
func (r *resource[T]) object(view *fsm.View, key string) api.Object { return r.table.Object(view, key) }

// entry makes the entry that stores a valid object.
func (r *resource[T]) entry(o api.Object) (fsm.Entry, error) {
	if r.words != nil {
		if err := r.words(o.(T)); err != nil {
			return fsm.Entry{}, err
		}
	}
	return r.table.PutObject(o)
}
