package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/plugins"
)

// Bounds of asking stores of secrets outside of the cluster.
const (
	storedLooksMax    = 100              // values that one round asks about; the next goes on
	storeCloseTimeout = 10 * time.Second // for what a store granted to be given back
)

// secretStores is the stores outside of the cluster that VMs of this node refer
// to, and the newest versions that were seen there.
type secretStores struct {
	mu       sync.Mutex // guards the rest
	open     map[string]openStore
	versions map[storedPlace]uint64
	last     storedPlace // that the round before asked about
}

// storedPlace is a reference of a tenant.
type storedPlace struct{ tenant, secret string }

func (p storedPlace) compare(o storedPlace) int {
	return cmp.Or(cmp.Compare(p.tenant, o.tenant), cmp.Compare(p.secret, o.secret))
}

// openStore is a store as it was declared at a revision.
type openStore struct {
	revision uint64
	store    plugins.SecretStore
	trouble  *trouble
}

// trouble is what was last said about a store that cannot be asked, so that it
// is said once. It belongs to watchSecrets.
type trouble struct{ said string }

// version is the newest version of a stored value that was seen; false: none was.
func (s *secretStores) version(tenant, secret string) (uint64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := s.versions[storedPlace{tenant, secret}]
	return v, ok
}

// storedVersions are the newest versions that were seen of the values in stores that a VM
// refers to, here or by its row.
func (a *Agent) storedVersions(s *sight) map[string]uint64 {
	var out map[string]uint64
	for _, r := range s.vm.SecretRefs() {
		version := s.row.StoredSecrets[r.Secret]
		if seen, ok := a.secrets.version(s.vm.Tenant, r.Secret); ok {
			version = seen
		}
		if version == 0 {
			continue
		}
		if out == nil {
			out = map[string]uint64{}
		}
		out[r.Secret] = version
	}
	return out
}

// note keeps a version, and reports whether it is another one than before.
func (s *secretStores) note(at storedPlace, version uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.versions == nil {
		s.versions = map[storedPlace]uint64{}
	}
	before := s.versions[at]
	s.versions[at] = version
	return before != version
}

// storedValue has a value from a store outside of the cluster, and tells of it.
func (a *Agent) storedValue(ctx context.Context, vm *api.VM, secret string, at api.StoredSecret) (plugins.SecretValue, error) {
	store, err := a.storeOf(ctx, at.Store)
	var value plugins.SecretValue
	deleted := false
	if err == nil {
		since := fsm.NamesakeDeletedAt(a.view(), vm.Tenant)
		value, err = store.store.Read(ctx, plugins.SecretPlace{Tenant: vm.Tenant, Path: at.Path, Field: at.Field, VM: vm.ID, Since: since})
		a.tellRead(vm, secret, err)
		deleted = api.CodeOf(err) == api.CodeNotFound
	}
	if err != nil {
		waits := waitingError{fmt.Sprintf("secret %s is unavailable: %v", secret, err)}
		if deleted {
			return value, &deletedError{waits}
		}
		return value, &waits
	}
	a.secrets.note(storedPlace{vm.Tenant, secret}, value.Version)
	return value, nil
}

// tellRead has the journal keep that a value was had, or refused.
func (a *Agent) tellRead(vm *api.VM, secret string, err error) {
	if a.config.SecretRead == nil {
		return
	}
	a.config.SecretRead(api.Access{Time: a.config.Clock().UTC(), By: a.principal(), Verb: "reveal", Kind: api.KindSecret, Object: api.Key(vm.Tenant, secret),
		Reason: "for vm/" + api.Key(vm.Tenant, vm.Name), Code: api.CodeOf(err), Count: 1})
}

// storeOf opens a store, or finds it open. One that was declared anew is opened
// anew.
func (a *Agent) storeOf(ctx context.Context, name string) (openStore, error) {
	row := fsm.SecretStores.Get(a.view(), name)
	if row == nil {
		return openStore{}, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindSecretStore, name).
			Do("[[run: %s]]", cmdline.New("secret-store list"))
	}
	if a.config.OpenStore == nil || a.config.Credential == nil {
		return openStore{}, api.Errorf(api.CodeUnavailable, "is not accessible from this node").On(api.KindSecretStore, name)
	}
	revision := row.Modified
	if credential := fsm.Secrets.Get(a.view(), row.Auth.Credential()); credential != nil {
		revision = max(revision, credential.ValueRevision()) // a new one does not wait out the pause of the old one
	}
	a.secrets.mu.Lock()
	have, ok := a.secrets.open[name]
	a.secrets.mu.Unlock()
	if ok && have.revision == revision {
		return have, nil
	}
	store, err := a.config.OpenStore(row, func(ctx context.Context) ([]byte, error) { return a.credential(ctx, row) })
	if err != nil {
		return openStore{}, err
	}
	next := openStore{revision: revision, store: store, trouble: &trouble{}}
	a.secrets.mu.Lock()
	if now, raced := a.secrets.open[name]; raced && now.revision == revision {
		a.secrets.mu.Unlock()
		return now, nil // ours has asked nothing yet
	}
	if a.secrets.open == nil {
		a.secrets.open = map[string]openStore{}
	}
	have, ok = a.secrets.open[name]
	a.secrets.open[name] = next
	a.secrets.mu.Unlock()
	if ok {
		a.closeStore(ctx, name, have)
	}
	return next, nil
}

// credential is what this node proves itself to a store with, while a VM of this
// node refers to it.
func (a *Agent) credential(ctx context.Context, row *api.SecretStore) ([]byte, error) {
	view := a.view()
	for vm := range fsm.VMs.By(view, "secret_store", row.Name) {
		i := fsm.Instances.Get(view, vm.ID)
		if i != nil && (i.Owner == a.config.Name || i.Migration != nil && i.Migration.To == a.config.Name) {
			return a.config.Credential(ctx, vm.ID, row)
		}
	}
	return nil, api.Errorf(api.CodeForbidden, "is not used by any VM on this node").On(api.KindSecretStore, row.Name)
}

// closeStore gives back what a store has granted.
func (a *Agent) closeStore(ctx context.Context, name string, s openStore) {
	within, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeCloseTimeout)
	defer cancel()
	if err := s.store.Close(within); err != nil {
		a.log.Warn("cannot close secret store session; its token will expire automatically", "store", name, "error", err)
	}
}

// watchSecrets looks from time to time whether values were replaced that guests
// were started with, and says so by having their VMs looked at. Rounds are
// spread: nodes do not all ask at once.
func (a *Agent) watchSecrets(ctx context.Context) error {
	defer func() { a.closeStores(ctx, nil) }()
	every := a.config.Timings.Secrets
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(every/2 + rand.N(every)): // #nosec G404 -- spreads those who wait, guards nothing
		}
		a.lookAtSecrets(ctx)
	}
}

// lookAtSecrets is one round.
func (a *Agent) lookAtSecrets(ctx context.Context) {
	guests, needed := a.storedPlaces()
	places := make([]storedPlace, 0, len(guests))
	for at := range guests {
		places = append(places, at)
	}
	slices.SortFunc(places, storedPlace.compare)
	for _, at := range a.secrets.turn(places) {
		if ctx.Err() != nil {
			return
		}
		if a.lookAtSecret(ctx, at, guests[at][0]) {
			for _, id := range guests[at] {
				a.queue.add(keyInstance + id)
			}
		}
	}
	a.closeStores(ctx, needed)
}

// storedPlaces are the guests of this node by what they were started with from
// stores outside of the cluster, and the stores that VMs of this node refer to.
func (a *Agent) storedPlaces() (guests map[storedPlace][]string, needed map[string]bool) {
	guests, needed = map[storedPlace][]string{}, map[string]bool{}
	view := a.view()
	for id, secrets := range a.records.seededWith() {
		vm := vmByID(view, id)
		if vm == nil {
			continue
		}
		for _, secret := range secrets {
			if at, stored := api.AsStoredSecret(secret); stored && slices.ContainsFunc(vm.SecretRefs(), func(r api.SecretRef) bool { return r.Secret == secret }) {
				place := storedPlace{vm.Tenant, secret}
				guests[place] = append(guests[place], id)
				needed[at.Store] = true
			}
		}
	}
	for i := range fsm.Instances.By(view, "owner", a.config.Name) {
		if vm := vmByID(view, i.Name); vm != nil {
			for _, r := range vm.SecretRefs() {
				if at, stored := api.AsStoredSecret(r.Secret); stored {
					needed[at.Store] = true
				}
			}
		}
	}
	return guests, needed
}

// turn are the places, in order, that this round asks about, and forgets what is
// known of others.
func (s *secretStores) turn(places []storedPlace) []storedPlace {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at := range s.versions {
		if _, found := slices.BinarySearchFunc(places, at, storedPlace.compare); !found {
			delete(s.versions, at)
		}
	}
	if len(places) <= storedLooksMax {
		return places
	}
	first, found := slices.BinarySearchFunc(places, s.last, storedPlace.compare)
	if found {
		first++
	}
	round := make([]storedPlace, storedLooksMax)
	for i := range round {
		round[i] = places[(first+i)%len(places)]
	}
	s.last = round[len(round)-1]
	return round
}

// lookAtSecret asks for the version of a value, and reports whether it is
// another one than was known.
func (a *Agent) lookAtSecret(ctx context.Context, place storedPlace, vmID string) bool {
	at, _ := api.AsStoredSecret(place.secret)
	store, err := a.storeOf(ctx, at.Store)
	var version uint64
	if err == nil {
		version, err = store.store.Version(ctx, plugins.SecretPlace{Tenant: place.tenant, Path: at.Path, Field: at.Field, VM: vmID})
	}
	if err != nil {
		a.tellTrouble(ctx, store, at.Store, place, err)
		return false
	}
	store.trouble.said = ""
	return a.secrets.note(place, version)
}

// tellTrouble logs once why versions are not known.
func (a *Agent) tellTrouble(ctx context.Context, store openStore, name string, place storedPlace, err error) {
	said := string(api.CodeOf(err))
	if store.trouble == nil || store.trouble.said == said || errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	store.trouble.said = said
	a.log.Warn("cannot check whether a secret has changed", "store", name, "tenant", place.tenant, "secret", place.secret, "error", err)
}

// closeStores closes the stores that nobody needs.
func (a *Agent) closeStores(ctx context.Context, needed map[string]bool) {
	idle := map[string]openStore{}
	a.secrets.mu.Lock()
	for name, s := range a.secrets.open {
		if !needed[name] {
			idle[name] = s
			delete(a.secrets.open, name)
		}
	}
	a.secrets.mu.Unlock()
	for name, s := range idle {
		a.closeStore(ctx, name, s)
	}
}
