package node

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon/daemontest"
)

// silentSafe never answers.
type silentSafe struct{}

func (silentSafe) Wrap(context.Context, []byte) (string, error) { return "", errors.New("away") }

func (silentSafe) Unwrap(context.Context, string) ([]byte, error) { return nil, errors.New("away") }

// TestANodeWhoseSealKeysAreLockedIsNotReadyForAVote, and its leader says why.
func TestANodeWhoseSealKeysAreLockedIsNotReadyForAVote(t *testing.T) {
	t.Parallel()
	leader, _ := daemontest.OneNode(t)
	e, token, err := leader.NewToken(0, false)
	daemontest.Propose(t, leader, e, err)
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	config := cluster.Config{DataDir: t.TempDir(), Listener: l, Advertise: l.Addr().String(), Version: "test", Safe: silentSafe{},
		OnFatal: func(f cluster.Fatal) { t.Errorf("the node ends: %v", f) }}
	if _, err := cluster.Join(t.Context(), config, cluster.JoinOptions{Token: token + "@" + leader.Self().Address, Name: "node2"}); err != nil {
		t.Fatal(err)
	}
	joined, err := cluster.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = joined.Shutdown(ctx) // it has nothing to hand over
	})
	id, n := joined.Self().ID, &node{server: leader}
	for deadline := time.Now().Add(3 * time.Minute); ; {
		ready, lastContact := membership{leader}.Healthy(id)
		for _, h := range leader.Health() {
			if h.ID != id || lastContact > time.Minute {
				continue
			}
			if reason := n.memberReason(fsm.Nodes.Get(leader.State().Read(), "node2"), h, true, leader.Stats()); ready || !strings.Contains(reason, "seal keys are locked") {
				t.Errorf("it is ready: %v; what is said of it: %q", ready, reason)
			}
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("the leader never hears of it")
		}
		<-time.After(20 * time.Millisecond)
	}
}
