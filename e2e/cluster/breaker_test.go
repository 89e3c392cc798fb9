//go:build e2e

package cluster_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/measure"
)

// What is promised once a fault is over. It is told, and fails no test: a machine that does
// a dozen other things stands still by itself.
const (
	healedLeads  = 3 * time.Second
	healedWrites = 5 * time.Second
	healedServes = 30 * time.Second // every node
)

// way is one direction between two machines of a site.
type way struct{ from, to int }

// breaker breaks the network and the nodes of a site. What it does next is drawn from a seed.
type breaker struct {
	*site
	random  *rand.Rand
	longest time.Duration // of one fault
	faults  []fault       // that are drawn from

	met    map[string]int   // how often each fault was met
	frames int              // that were lost or late, of this fault
	writes int              // that were tried after faults
	slow   [3]time.Duration // the longest until somebody led, a write was acknowledged, and all nodes served
}

// fault is something that breaks. It returns when it is over.
type fault struct {
	name  string
	wires bool // it is met once it has cost a frame
	do    func(*breaker)
}

var faults = []fault{
	{"the leader is cut off", true, (*breaker).cutLeader},
	{"a minority is cut off", true, (*breaker).cutMinority},
	{"one node sees both halves", true, (*breaker).bridge},
	{"one way is cut", true, (*breaker).cutOneWay},
	{"links go one by one", true, (*breaker).cutOneByOne},
	{"30 % of all packets are lost", true, (*breaker).losePackets},
	{"the network is slow", true, (*breaker).slowDown},
	{"gossip is cut", true, (*breaker).cutGossip},
	{"a node stands still", false, (*breaker).standStill},
	{"a node is killed", false, (*breaker).kill},
	{"a majority is killed", false, func(b *breaker) { b.killSome(len(b.Nodes)/2 + 1) }},
	{"all are killed", false, func(b *breaker) { b.killSome(len(b.Nodes)) }},
	{"a node is killed in a loop", false, (*breaker).killInALoop},
	{"connections are left half open", false, (*breaker).halfOpen},
}

// newBreaker draws from the seed that DEBVISOR_SEED names, or from any.
func newBreaker(s *site, longest time.Duration) *breaker {
	s.t.Helper()
	seed := rand.Uint64()
	if text := os.Getenv("DEBVISOR_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			s.t.Fatalf("DEBVISOR_SEED: %v", err)
		}
	}
	s.t.Logf("the faults are drawn from a seed; DEBVISOR_SEED=%d draws them again", seed)
	return &breaker{site: s, random: rand.New(rand.NewPCG(seed, 0)), longest: longest, faults: faults, met: map[string]int{}}
}

// everything breaks everything once, in any order. It fails the test when a fault was not met,
// or the cluster was not well again afterwards.
func (b *breaker) everything() {
	b.t.Helper()
	for _, i := range b.random.Perm(len(b.faults)) {
		f := b.faults[i]
		harness.Pause(b.upTo(time.Second)) // of calm
		b.frames = 0
		f.do(b)
		b.heal()
		if !f.wires || b.frames > 0 {
			b.met[f.name]++
		}
		b.recovers(f.name)
	}
	for _, f := range b.faults {
		if b.met[f.name] == 0 {
			b.t.Errorf("%s: it was not met: no packet was lost or late", f.name)
		}
	}
	b.t.Logf("NOTE: faults that were met: %s", measure.List(b.met, ""))
	for i, promise := range []struct {
		what string
		most time.Duration
	}{{"somebody leads", healedLeads}, {"a write gets through", healedWrites}, {"every node serves", healedServes}} {
		took := b.slow[i]
		b.t.Logf("NOTE: %s after a fault within %v at most (promised: %v, %s)",
			promise.what, took.Round(time.Millisecond), promise.most, measure.Verdict(took <= promise.most))
	}
}

// recovers notes how long it takes until the cluster is well.
func (b *breaker) recovers(from string) {
	b.t.Helper()
	began := time.Now()
	b.Leader()
	took := [3]time.Duration{time.Since(began)}
	conn := b.Client(20 * time.Second)
	defer conn.Close()
	harness.Until(b.t, time.Minute, "a write gets through", func() (bool, string) {
		b.writes++ // a name of its own: what became of the one before may be unknown
		_, err := tenants(conn).Put(b.t.Context(), &api.Tenant{Meta: api.Meta{Name: fmt.Sprintf("healed-%d", b.writes)}})
		return err == nil, fmt.Sprint(err)
	})
	took[1] = time.Since(began)
	for _, n := range b.Nodes {
		n.Ready(healedServes)
	}
	took[2] = time.Since(began)
	for i := range took {
		b.slow[i] = max(b.slow[i], took[i])
	}
	b.t.Logf("%s: afterwards somebody led within %v, a write took %v, and all nodes served after %v", from,
		took[0].Round(time.Millisecond), took[1].Round(time.Millisecond), took[2].Round(time.Millisecond))
}

func (b *breaker) upTo(d time.Duration) time.Duration {
	return time.Duration(b.random.Int64N(int64(d)))
}

// hold lets a fault of the network last, and until it has cost a frame: two followers may have nothing
// to say to each other for seconds.
func (b *breaker) hold() {
	harness.Pause(b.longest/3 + b.upTo(b.longest*2/3))
	harness.Until(b.t, time.Minute, "a frame is lost", func() (bool, string) { return b.dropped() > 0, "none was" })
}

// victim is the leader, or any node.
func (b *breaker) victim() *harness.Node {
	b.t.Helper()
	i, leads := b.random.IntN(len(b.Nodes)), b.random.IntN(2) == 0
	if leads {
		return b.Leader()
	}
	return b.Nodes[i]
}

func (b *breaker) standStill() {
	// As many short ones as long ones. A process can stand still for longer than a wire is dead.
	const shortest = 100 * time.Millisecond
	times := math.Pow(float64(2*b.longest)/float64(shortest), b.random.Float64())
	pause(b.victim(), time.Duration(times*float64(shortest)))
}

func (b *breaker) kill() {
	n := b.victim()
	n.Kill()
	harness.Pause(b.upTo(2 * time.Second))
	n.Start()
}

func (b *breaker) killSome(count int) {
	some := b.random.Perm(len(b.Nodes))[:count]
	for _, i := range some {
		b.Nodes[i].Kill()
	}
	for _, i := range some {
		b.Nodes[i].Start()
	}
}

// killInALoop meets a node at any point of its start.
func (b *breaker) killInALoop() {
	n := b.victim()
	for range 5 {
		n.Kill()
		n.Start()
		harness.Pause(b.upTo(400 * time.Millisecond))
	}
}

// halfOpen starts a node anew while nothing gets through that would end a connection: the others
// go on with theirs, and hear nothing.
func (b *breaker) halfOpen() {
	n := b.victim()
	b.lose("tcp flags & (fin | rst) != 0", between([]int{b.index(n)}, b.all())...)
	n.Kill()
	n.Start()
	b.hold()
}

// between are both directions of every link between two sets of machines.
func between(some, others []int) (ways []way) {
	for _, i := range some {
		for _, k := range others {
			if i != k {
				ways = append(ways, way{i, k}, way{k, i})
			}
		}
	}
	return ways
}

// all are all machines.
func (b *breaker) all() (all []int) {
	for i := range b.Nodes {
		all = append(all, i)
	}
	return all
}

func (b *breaker) cutLeader() {
	b.lose("", between([]int{b.index(b.Leader())}, b.all())...)
	b.hold()
}

func (b *breaker) cutMinority() {
	order := b.random.Perm(len(b.Nodes))
	few := 1 + b.random.IntN((len(order)-1)/2)
	b.lose("", between(order[:few], order[few:])...)
	b.hold()
}

func (b *breaker) bridge() {
	order := b.random.Perm(len(b.Nodes))[1:] // the first one sees all
	b.lose("", between(order[:len(order)/2], order[len(order)/2:])...)
	b.hold()
}

func (b *breaker) cutOneWay() {
	n, deaf := b.index(b.victim()), b.random.IntN(2) == 0
	var ways []way
	for _, w := range between([]int{n}, b.all()) {
		if (w.to == n) == deaf {
			ways = append(ways, w)
		}
	}
	b.lose("", ways...)
	b.hold()
}

func (b *breaker) cutOneByOne() {
	var links [][]way
	for i := range b.Nodes {
		for k := range i {
			links = append(links, between([]int{i}, []int{k}))
		}
	}
	cut := map[int]bool{}
	for _, turn := range []bool{true, false} {
		for _, i := range b.random.Perm(len(links)) {
			cut[i] = turn
			var ways []way
			for i := range links {
				if cut[i] {
					ways = append(ways, links[i]...)
				}
			}
			b.lose("", ways...)
			harness.Pause(b.upTo(b.longest / time.Duration(len(links))))
		}
	}
}

func (b *breaker) losePackets() {
	b.lose("numgen random mod 100 < 30", between(b.all(), b.all())...)
	b.hold()
}

func (b *breaker) cutGossip() {
	b.lose("ip protocol udp", between(b.all(), b.all())...)
	b.hold()
}

// slowDown makes each way as slow as it likes, up to half a second.
func (b *breaker) slowDown() {
	var couriers []*harness.Courier
	var ways []way
	for i := range b.Nodes {
		for k := range b.Nodes {
			if i == k {
				continue
			}
			ways = append(ways, way{i, k})
			couriers = append(couriers, harness.StartCourier(b.t, cable(i), cable(k), card(k), b.upTo(500*time.Millisecond)))
		}
	}
	b.lose("", ways...) // through the kernel
	b.hold()
	b.lose("")
	b.frames = 0
	for _, c := range couriers {
		b.frames += c.Stop()
	}
}

var droppedFrames = regexp.MustCompile(`counter packets (\d+)`)

// lose has the bridge drop what matches on these ways, instead of what it dropped before.
func (b *breaker) lose(what string, ways ...way) {
	b.t.Helper()
	b.frames += b.dropped()
	var script strings.Builder
	script.WriteString("table bridge faults\ndelete table bridge faults\n")
	if len(ways) > 0 {
		script.WriteString("table bridge faults {\nchain wires {\ntype filter hook forward priority 0\n")
		for _, w := range ways {
			fmt.Fprintf(&script, "iifname %s oifname %s %s counter drop\n", cable(w.from), cable(w.to), what)
		}
		script.WriteString("}\n}\n")
	}
	nft(b.t, script.String(), "-f", "-")
}

// heal ends what lose began.
func (b *breaker) heal() { b.lose("") }

// dropped is how many frames were since lose was called.
func (b *breaker) dropped() (frames int) {
	for _, found := range droppedFrames.FindAllStringSubmatch(nft(b.t, "", "list", "ruleset"), -1) {
		n, err := strconv.Atoi(found[1])
		if err != nil {
			b.t.Fatal(err)
		}
		frames += n
	}
	return frames
}

func nft(t *testing.T, script string, args ...string) string {
	t.Helper()
	cmd := exec.Command("nft", args...)
	cmd.Stdin = strings.NewReader(script)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("nft %v: %v\n%s%s", args, err, script, out)
	}
	return string(out)
}
