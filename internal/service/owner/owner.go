package owner

import (
	"iter"
	"sync"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// tables has every table, by its kind.
var tables = sync.OnceValue(func() map[string]fsm.AnyTable {
	all := map[string]fsm.AnyTable{}
	for _, table := range fsm.Tables() {
		all[table.Kind()] = table
	}
	return all
})

// Objects yields the objects of all kinds that have owners.
func Objects(view *fsm.View) iter.Seq2[api.Kind, api.Object] {
	return func(yield func(api.Kind, api.Object) bool) {
		for _, kind := range api.Kinds() {
			if !kind.HasOwner() {
				continue
			}
			table := tables()[kind.Name]
			for key := range table.After(view, "") {
				if !yield(kind, table.Object(view, key)) {
					return
				}
			}
		}
	}
}

// Orphaned reports whether an object needs a new owner, because its own is gone or was demoted.
func Orphaned(authority service.Authority, view *fsm.View, kind string, o api.Object) bool {
	unattended := authority.Services().Actor(kind).Unattended
	if unattended == nil || unattended(o) == "" {
		return false
	}
	owner := service.OwnerOf(authority, view, kind, o)
	return owner != nil && owner.Problem != nil
}
