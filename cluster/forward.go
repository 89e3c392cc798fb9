package cluster

import (
	"crypto/subtle"
	"encoding/json"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// authorize decides whether the node that forwards an entry may propose it.
// What users do needs the secret that they showed, and Apply checks again that the
// key or session is still the same; what an agent reports must be about the agent's own node; everything
// else is for the leader's own loops, and never comes from elsewhere. The node
// is the one in the certificate of the connection.
func (s *Server) authorize(e *fsm.Entry, from Peer, secret string) error {
	row := nodeRow(s.state.Read(), from.ID)
	switch {
	case row == nil && !s.IsLeader():
		return errNoLeader("this node is not the leader yet")
	case row == nil:
		return api.Errorf(api.CodeForbidden, "is not a cluster member").On(api.KindNode, from.ID)
	case s.state.Users(e.Op):
		if err := s.authorizeUser(e); err != nil {
			return err
		}
		return s.proven(e, from, secret)
	}
	if !s.state.Agents(e.Op) {
		return forbiddenEntry(e, "can only be proposed by the leader")
	}
	return authorizeAgent(e, row)
}

// authorizeUser refuses what no user stands behind. Of a session or certificate
// that is not known here, Apply finds out whose it is.
func (s *Server) authorizeUser(e *fsm.Entry) error {
	switch {
	case e.Auth == nil || e.Auth.Key == "" && e.Auth.Session == "" && e.Auth.Certificate == "":
		return forbiddenEntry(e, "requires a user's API key, session or certificate")
	case e.Auth.Session != "":
		if open := fsm.Sessions.Get(s.state.Read(), e.Auth.Session); open != nil && e.By != fsm.UserPrincipal(open.User) {
			return forbiddenEntry(e, "names a principal that does not match its session")
		}
	case e.Auth.Certificate != "":
		if shown := fsm.Certificates.Get(s.state.Read(), e.Auth.Certificate); shown != nil && e.By != fsm.UserPrincipal(shown.Subject) {
			return forbiddenEntry(e, "names a principal that does not match its certificate")
		}
	case e.By != fsm.KeyPrincipal(e.Auth.Key):
		return forbiddenEntry(e, "names a principal that does not match its API key")
	}
	return nil
}

// proven refuses a change when its user may not have been there. Every replica knows the
// names and revisions of all keys and sessions, so they prove nothing: only the secret
// does, whose hash is in the row. No change of that row keeps its revision, and Apply
// wants the revision that the entry names; so an entry that names a former one may pass,
// to be refused there, or to get its first answer where it is a repetition.
//
// Nothing of a certificate can be sent on that proves it. Nodes that vote are believed:
// they hold the key of the CA, and could make one.
func (s *Server) proven(e *fsm.Entry, from Peer, secret string) error {
	view, hash := s.state.Read(), secretHash([]byte(secret))
	if e.Auth.Revision > view.Index() {
		return errNoLeader("this node has not received the API key or session yet")
	}
	fits := true
	if e.Auth.Session != "" {
		open := fsm.Sessions.Get(view, e.Auth.Session)
		fits = open == nil || open.Modified != e.Auth.Revision || subtle.ConstantTimeCompare([]byte(open.Hash), []byte(hash)) == 1
	} else if e.Auth.Certificate != "" {
		if vote, _ := s.votes(from.ID); !vote {
			return api.Errorf(api.CodeUnavailable, "a change authenticated by certificate was sent through node %s, which is not a voter",
				from.Name).
				Do("send it to a voter[[ (%s)]], or sign in", cmdline.New("node list -o wide"))
		}
	} else if key := fsm.APIKeys.Get(view, e.Auth.Key); key != nil && key.Modified == e.Auth.Revision {
		fits = key.OpenedBy(hash, s.Time())
	}
	if !fits {
		return forbiddenEntry(e, "does not include the secret of its API key or session")
	}
	return nil
}

func authorizeAgent(e *fsm.Entry, row *api.Node) error {
	if e.Auth != nil || e.By != "node:"+row.Name {
		return forbiddenEntry(e, "is not attributed to node "+row.Name)
	}
	var about struct {
		ID   string `json:"id"`   // node.register
		By   string `json:"by"`   // a revocation, whose "node" is the one that has failed
		Node string `json:"node"` // the others
	}
	if err := json.Unmarshal(e.Body, &about); err != nil {
		return forbiddenEntry(e, "does not specify a node")
	}
	own := about.Node == row.Name
	switch e.Op {
	case fsm.RegisterNode.Op():
		own = about.ID == row.ID
	case fsm.BeginRevocation.Op(), fsm.EndRevocation.Op():
		own = about.By == row.Name
	}
	if !own {
		return forbiddenEntry(e, "concerns a node other than "+row.Name)
	}
	return nil
}

func forbiddenEntry(e *fsm.Entry, why string) *api.Error {
	return api.Errorf(api.CodeForbidden, "a forwarded %s %s", e.Op, why).
		Do("check the log of the sending node; it runs an outdated or modified debvisor")
}

// aheadMax is how far the clock of a node that forwards may be ahead of the
// leader's. The state's clock never goes back, so one wrong clock, or one node
// that lies, would let every key and token of the cluster expire.
const aheadMax = 2 * time.Second

// clamp takes back the time of a forwarded entry that is ahead, and returns the
// entry's encoding.
func (s *Server) clamp(e *fsm.Entry, raw []byte) ([]byte, error) {
	if limit := s.Time().Add(aheadMax); !e.Time.After(limit) {
		return raw, nil
	}
	e.Time = s.Time()
	return e.Encode()
}

// leadersOnly reports whether only a leader may propose the entry, for itself.
// What its loops propose after they lost the lead is not sent on: the next
// leader computes it anew, and would refuse it.
func (s *Server) leadersOnly(e *fsm.Entry) bool {
	if s.state.Users(e.Op) {
		return e.Auth == nil || e.Auth.Certificate == "" && e.Shown == ""
	}
	return !s.state.Agents(e.Op)
}

// follows reports whether this node knows of another that leads.
func (s *Server) follows() bool {
	leader, ok := s.Leader()
	return ok && leader.ID != s.identity.NodeID
}
