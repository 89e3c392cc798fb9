package linkwatch

import (
	"context"
	"time"
)

const (
	missesMax   = 4                // answers on the other link, after which a silent link is lost
	returnAfter = 30 * time.Second // for which the primary link must work before it is used again
	flapsMin    = 3                // interruptions within FlapWindow that make a link unstable
)

// FlapWindow is the time for which interruptions of a link are counted.
const FlapWindow = 5 * time.Minute

// route is the state of both links to one node.
type route struct {
	Peer
	active     Link
	paths      [2]path
	started    time.Time // of the probes
	stopProbes context.CancelFunc
}

// path is the state of one link to one node.
type path struct {
	observed
	usable context.Context // ends when the connections have to leave the link
	end    context.CancelFunc
}

// observed is what the probes of a link have found.
type observed struct {
	connected     bool      // the probes have a connection
	answered      time.Time // when the last answered probe was sent
	misses        int
	recovered     time.Time   // first answer after the last loss
	interruptions []time.Time // the last flapsMin
}

func newRoute() *route {
	r := &route{stopProbes: func() {}}
	r.paths[Primary].evict()
	r.paths[Fallback].evict()
	return r
}

func (r *route) probed() bool { return r.Addresses[Fallback] != "" }

func (r *route) reset() {
	r.stopProbes()
	r.active = Primary
	r.started = time.Now()
	r.paths[Primary].observed = observed{}
	r.paths[Fallback].observed = observed{}
	r.paths[Fallback].evict()
}

// noteAnswer records an answered probe, and chooses the active link.
func (r *route) noteAnswer(link Link, sent time.Time) {
	own := &r.paths[link]
	if own.lost() {
		own.recovered = time.Now()
	}
	own.connected = true
	own.answered = sent
	own.misses = 0

	other := &r.paths[link.other()]
	other.misses++
	justLost := other.misses == missesMax
	if justLost && other.connected { // not when a peer starts, and one link merely connects first
		other.interruptions = append(other.interruptions, time.Now())
		other.interruptions = other.interruptions[max(0, len(other.interruptions)-flapsMin):]
	}
	returns := link == Primary && r.active == Fallback && time.Since(own.recovered) >= returnAfter
	if justLost || returns {
		r.active = link
		other.evict()
	}
}

func (p *path) lost() bool { return p.misses >= missesMax }

// evict aborts the dials and the control connections that use the link now.
func (p *path) evict() {
	if p.end != nil {
		p.end()
	}
	p.usable, p.end = context.WithCancel(context.Background())
}
