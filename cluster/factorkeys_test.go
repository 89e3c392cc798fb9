package cluster_test

import (
	"bytes"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

const deviceSecret = "JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP"

// enrolled gives a user a second factor, and returns how it is sealed.
func (c *testCluster) enrolled(user string) *api.Factor {
	c.t.Helper()
	l := c.waitLeader()
	put, err := fsm.Users.Put(&api.User{Meta: api.Meta{Name: user}, Roles: []string{api.RoleViewer}})
	if err != nil {
		c.t.Fatal(err)
	}
	c.must(l, put)
	keyID, sealed, err := l.SealFactor(c.t.Context(), user, []byte(deviceSecret))
	if err != nil {
		c.t.Fatal(err)
	}
	if bytes.Contains(sealed, []byte(deviceSecret)) {
		c.t.Fatal("the secret is not sealed")
	}
	c.must(l, fsm.EnrolFactor.Entry(fsm.FactorEnrol{User: user, Secret: sealed, KeyID: keyID}))
	return fsm.Factors.Get(l.State().Read(), user)
}

func opened(n *node, f *api.Factor) bool {
	secret, err := n.OpenFactor(f.Name, f.KeyID, f.Secret)
	return err == nil && string(secret) == deviceSecret
}

func TestEveryLeaderOpensSecondFactorsAndSoDoesOneAfterARotation(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	old := c.waitLeader()
	if _, _, err := c.follower().SealFactor(t.Context(), "ada", []byte("x")); api.CodeOf(err) != api.CodeNoLeader {
		t.Fatalf("a node that does not lead seals: %v", err)
	}
	ada := c.enrolled("ada")
	if _, err := old.OpenFactor("eve", ada.KeyID, ada.Secret); err == nil {
		t.Error("the secret of one user opens for another")
	}
	if err := old.Raft().LeadershipTransfer().Error(); err != nil {
		t.Fatal(err)
	}
	var next *node
	c.eventually("another leads", func() bool { next = c.leader(); return next != nil && next != old })
	c.eventually("the next leader opens it", func() bool { return opened(next, ada) })
	if err := next.RotateSecrets(t.Context()); err != nil {
		t.Fatal(err)
	}
	bob := c.enrolled("bob")
	if bob.KeyID == ada.KeyID {
		t.Error("after a rotation a second factor is sealed with a key of before")
	}
	c.eventually("every voter opens both", func() bool {
		for _, n := range c.nodes {
			if !opened(n, ada) || !opened(n, bob) {
				return false
			}
		}
		return true
	})
	// Two rotations after the last second factor that it sealed, a key is gone.
	c.must(next, fsm.ResetFactor.Entry(fsm.Named{Name: "ada"}))
	for range 2 {
		if err := next.RotateSecrets(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if opened(next, ada) || !opened(next, bob) {
		t.Errorf("of a forgotten key: opened %v; of one in use: %v", opened(next, ada), opened(next, bob))
	}
}
