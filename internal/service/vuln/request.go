package vuln

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Limits of requested scans.
const (
	requestWait  = 5 * time.Second // of one call
	requestTTL   = time.Minute     // after the last call
	requestsMax  = 4096
	perObjectMax = 64 // so that one user cannot take them all
)

// request is a user who waits for a scan, or with a zero object for a refresh.
type request struct {
	object    Object
	token     string
	createdAt time.Time
	done      chan struct{}
	err       error       // set before done closes
	matched   atomic.Bool // a refresh only waits for scans that are still running
	scanned   bool        // only the loop uses it

	// Guarded by the mutex of requests.
	polledAt time.Time
	finished bool
}

func (r *request) isRefresh() bool { return r.object == Object{} }

type requests struct {
	added   chan struct{}
	mu      sync.Mutex
	byToken map[string]*request
}

// find returns the request with that token, or a new one: the node may have restarted, or the VM migrated.
func (all *requests) find(o Object, token string) (*request, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if r := all.byToken[token]; r != nil && r.object == o {
		r.polledAt = time.Now()
		return r, nil
	}
	all.expire()
	same := 0
	for _, r := range all.byToken {
		if r.object == o {
			same++
		}
	}
	if len(all.byToken) >= requestsMax || same >= perObjectMax {
		return nil, api.Errorf(api.CodeLimit, "too many scans are waiting on this node").Do("try again in a minute")
	}
	r := &request{object: o, token: rand.Text(), createdAt: time.Now(), polledAt: time.Now(), done: make(chan struct{})}
	all.byToken[r.token] = r
	select {
	case all.added <- struct{}{}:
	default:
	}
	return r, nil
}

func (all *requests) expire() {
	maps.DeleteFunc(all.byToken, func(_ string, r *request) bool { return time.Since(r.polledAt) > requestTTL })
}

// waiting lists the unfinished requests, oldest first.
func (all *requests) waiting() []*request {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.expire()
	list := slices.SortedFunc(maps.Values(all.byToken), func(a, b *request) int { return a.createdAt.Compare(b.createdAt) })
	return slices.DeleteFunc(list, func(r *request) bool { return r.finished })
}

func (all *requests) finish(r *request, err error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if !r.finished {
		r.finished = true
		r.err = err
		close(r.done)
	}
}

func (all *requests) remove(r *request) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.byToken, r.token)
}

// await blocks until the request is done, or for requestWait.
func (s *Scanner) await(ctx context.Context, q Query) (r *request, done bool, err error) {
	if err := s.config.State.Wait(ctx, q.Index); err != nil {
		return nil, false, err
	}
	r, err = s.requests.find(q.Object, q.Token)
	if err != nil {
		return nil, false, err
	}
	select {
	case <-r.done:
		s.requests.remove(r)
		return r, true, r.err
	case <-ctx.Done():
	case <-time.After(requestWait):
	}
	return r, false, nil
}

// Scan starts a scan of q.Object, or continues to wait for that of q.Token. It is done once the cluster has its summary.
func (s *Scanner) Scan(ctx context.Context, q Query) (api.VulnScan, error) {
	if err := checkKind(q.Object.Kind); err != nil {
		return api.VulnScan{}, err
	}
	r, done, err := s.await(ctx, q)
	if err != nil {
		return api.VulnScan{}, err
	}
	return api.VulnScan{Done: done, Token: r.token}, nil
}

// Refresh reports whether all inventories have been matched against the feed of q.Index. It also gives the scans that are
// due a few seconds to finish.
func (s *Scanner) Refresh(ctx context.Context, q Query) (bool, error) {
	r, _, err := s.await(ctx, Query{Index: q.Index})
	if err != nil {
		return false, err
	}
	s.requests.remove(r)
	return r.matched.Load(), nil
}
