package rbd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Ceph shuts clients out by their address, which has a number that is drawn anew for each
// connection to the cluster: its blocklist. QEMU has such a connection for each disk.
//
// The lock of an image is no fence: living clients hand it to one another when asked. The
// list of an image's watchers is none either: who stands still for half a minute is not in
// it, and comes back. So addresses are asked for when a guest has just opened its disks.
//
// An entry of the blocklist ends, after an hour unless asked otherwise. One that is there
// already keeps its end, whatever it is added with again.
const (
	shutOutFor     = 10 * 365 * 24 * time.Hour // a host may stand still for long, and its memory may be kept
	shutOutMin     = shutOutFor / 2            // of an entry that was there
	shutOutTimeout = 30 * time.Second
	shutOutAgain   = 200 * time.Millisecond
	fencePrograms  = 4                // run at once
	fenceKnown     = 10 * time.Minute // for which it counts that a user may not shut clients out
	nobody         = "192.0.2.1:0/1"  // of a network that does not exist
)

var _ plugins.Fencing = (*Storage)(nil)

// clientAddress is what becomes an argument of a program.
var clientAddress = regexp.MustCompile(`^[0-9a-fA-F\[][0-9a-fA-F.:\]]*/[0-9]+$`)

// fenceCheck is what is known of a user's right to shut clients out.
type fenceCheck struct {
	at  time.Time
	err error
}

// fenceChecks keeps them by how a pool is reached.
type fenceChecks struct {
	mu    sync.Mutex // guards known
	known map[plugins.CephAccess]fenceCheck
}

// CheckFencing implements plugins.Fencing. A user cannot read its own rights: somebody who
// does not exist is shut out for a second.
func (s *Storage) CheckFencing(ctx context.Context, spec plugins.PoolSpec) error {
	p, err := s.open(ctx, spec)
	if err != nil {
		return err
	}
	s.fences.mu.Lock()
	have, known := s.fences.known[p.access]
	s.fences.mu.Unlock()
	if known && (have.err == nil || time.Since(have.at) < fenceKnown) {
		return have.err
	}
	_, err = p.ceph(ctx, "osd", "blocklist", "add", nobody, "1")
	if err != nil && ctx.Err() != nil {
		return err
	}
	s.fences.mu.Lock()
	defer s.fences.mu.Unlock()
	if s.fences.known == nil {
		s.fences.known = map[plugins.CephAccess]fenceCheck{}
	}
	s.fences.known[p.access] = fenceCheck{time.Now(), err}
	return err
}

// Holders implements plugins.Fencing.
func (s *Storage) Holders(ctx context.Context, spec plugins.PoolSpec, volumes []string) (map[string][]string, error) {
	p, err := s.open(ctx, spec)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex // guards out
	out := map[string][]string{}
	err = each(ctx, volumes, func(ctx context.Context, id string) error {
		held, err := p.holders(ctx, id)
		mu.Lock()
		defer mu.Unlock()
		out[id] = held
		return err
	})
	return out, err
}

// each does something for all of them, some at once.
func each(ctx context.Context, all []string, do func(ctx context.Context, one string) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(fencePrograms)
	for _, one := range all {
		g.Go(func() error { return do(ctx, one) })
	}
	return g.Wait()
}

type client struct{ Address string }

func addresses(clients []client) (out []string) {
	for _, c := range clients {
		out = append(out, c.Address)
	}
	return out
}

// watchers are the clients that watch a volume, as each does that opened it for writing.
func (p *pool) watchers(ctx context.Context, id string) ([]string, error) {
	if err := plugins.CheckID(id); err != nil {
		return nil, err
	}
	raw, err := p.rbd(ctx, "status", "--format", "json", p.at(volumePrefix+id))
	if err != nil {
		return nil, err
	}
	status, err := readAnswer[struct{ Watchers []client }](raw)
	return addresses(status.Watchers), err
}

// holders are the watchers of a volume and the client that has its lock, whether it is heard
// or not.
func (p *pool) holders(ctx context.Context, id string) ([]string, error) {
	watching, err := p.watchers(ctx, id)
	if err != nil {
		return nil, err
	}
	raw, err := p.rbd(ctx, "lock", "ls", "--format", "json", p.at(volumePrefix+id))
	if err != nil {
		return nil, err
	}
	locks, err := readAnswer[[]client](raw)
	return union(watching, addresses(locks)), err
}

func union(a, b []string) []string {
	out := append(slices.Clone(a), b...)
	slices.Sort(out)
	return slices.Compact(out)
}

// ShutOut implements plugins.Fencing. It returns once the store of each volume's header
// knows of it. Another store learns of it from the first client that does, before it does
// anything for that: what a new owner has read or written changes no more.
func (s *Storage) ShutOut(ctx context.Context, spec plugins.PoolSpec, volumes, holders []string) error {
	if len(holders) == 0 {
		return nil
	}
	p, err := s.open(ctx, spec)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, shutOutTimeout)
	defer cancel()
	if err := p.block(ctx, holders); err != nil {
		return err
	}
	for {
		left, err := p.stillWatching(ctx, volumes, holders)
		if err != nil {
			return err
		}
		if len(left) == 0 {
			s.logger.Info("fenced Ceph clients", "pool", p.Name, "volumes", volumes, "clients", holders)
			return nil
		}
		select {
		case <-ctx.Done():
			return api.Errorf(api.CodeUnavailable, "its OSDs have not received the blocklist entries for %v yet", left).On(api.KindPool, p.Name)
		case <-time.After(shutOutAgain):
		}
	}
}

// stillWatching is which of the clients watch one of the volumes that are still there. Others
// that do are none of ours.
func (p *pool) stillWatching(ctx context.Context, volumes, clients []string) ([]string, error) {
	var mu sync.Mutex // guards out
	var out []string
	err := each(ctx, volumes, func(ctx context.Context, id string) error {
		watching, err := p.watchers(ctx, id)
		if missing(err) {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		out = append(out, slices.DeleteFunc(watching, func(c string) bool { return !slices.Contains(clients, c) })...)
		return err
	})
	return out, err
}

// block puts clients on the blocklist, and makes sure that they stay there.
func (p *pool) block(ctx context.Context, clients []string) error {
	seconds := strconv.Itoa(int(shutOutFor / time.Second))
	err := each(ctx, clients, func(ctx context.Context, address string) error {
		if !clientAddress.MatchString(address) {
			return api.Invalid("holders", "invalid value %q", address).Allow("Ceph client addresses").On(api.KindPool, p.Name)
		}
		_, err := p.ceph(ctx, "osd", "blocklist", "add", address, seconds)
		return err
	})
	if err != nil {
		return err
	}
	raw, err := p.ceph(ctx, "osd", "blocklist", "ls", "--format", "json")
	if err != nil {
		return err
	}
	ends, err := readBlocklist(raw)
	if err != nil {
		return err
	}
	for _, address := range clients {
		end, listed := ends[address]
		if !listed {
			return api.Errorf(api.CodeUnavailable, "client %s is not on the Ceph blocklist although it was just added", address).
				On(api.KindPool, p.Name).Do("check the output of: ceph osd blocklist ls")
		}
		if time.Until(end) < shutOutMin {
			return api.Errorf(api.CodeUnavailable, "client %s is on the Ceph blocklist only until %s, because of an entry added outside debvisor",
				address, end.Format(time.RFC3339)).
				On(api.KindPool, p.Name).Do("remove that entry so that debvisor can fence the client permanently: ceph osd blocklist rm %s", address)
		}
	}
	return nil
}

// readBlocklist reads until when which client is shut out. A list of networks may follow.
func readBlocklist(raw []byte) (map[string]time.Time, error) {
	entries, err := blocklistEntries(raw)
	if err != nil {
		return nil, fmt.Errorf("read Ceph blocklist: %w", err)
	}
	out := map[string]time.Time{}
	for _, e := range entries {
		until, err := time.Parse("2006-01-02T15:04:05.999999-0700", e.Until)
		if err != nil {
			return nil, fmt.Errorf("read Ceph blocklist: %w", err)
		}
		out[e.Addr] = until
	}
	return out, nil
}

type blocklistEntry struct{ Addr, Until string }

// blocklistEntries decodes the client entries of "ceph osd blocklist ls". Older monitors print two JSON arrays, clients
// and then address ranges; newer ones print one object that contains both. Ranges are skipped: they belong to someone
// else, who may remove them at any time, so they do not count as a fence.
func blocklistEntries(raw []byte) ([]blocklistEntry, error) {
	var answer struct{ Blocklist []blocklistEntry }
	var into any = &answer
	if bytes.HasPrefix(bytes.TrimSpace(raw), []byte("[")) {
		into = &answer.Blocklist
	}
	if err := json.NewDecoder(bytes.NewReader(raw)).Decode(into); err != nil {
		return nil, err
	}
	if answer.Blocklist == nil || slices.ContainsFunc(answer.Blocklist, func(e blocklistEntry) bool { return e.Addr == "" }) {
		return nil, errors.New("unknown output format")
	}
	return answer.Blocklist, nil
}
