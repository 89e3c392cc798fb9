package httpd

import (
	"context"
	"errors"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	ConfirmsMax    = 64              // refusals at once for which this node asks whether it has missed something
	catchUpTimeout = 2 * time.Second // to hear what this node may have missed
)

// recognizeFresh is recognize for a node that may be behind the others: a key,
// session or certificate is good at every node from the answer on with which one
// of them made it. What is refused counts as a stranger's before anything is
// asked for its sake.
func (x *exchange) recognizeFresh() error {
	err := x.recognize()
	if err == nil {
		return nil
	}
	if refused := x.stranger(err, classRead); !x.doubtful || api.CodeOf(refused) == api.CodeLimit {
		return refused
	}
	switch missed := x.confirm(); {
	case errors.Is(missed, errAlone):
		return err
	case missed != nil:
		return missed
	}
	return x.recognize()
}

// permitFresh is permit for a node that may be behind the others: what a role
// gives counts at every node from the answer on with which one of them stored it.
func (x *exchange) permitFresh() error { return x.askFresh(x.permit) }

// askFresh asks for a right, and once more if this node may have missed that it was given.
func (x *exchange) askFresh(ask func() error) error {
	err := ask()
	_, denied := errors.AsType[*denial](err)
	if err == nil || x.ticketVM != "" || !denied && api.CodeOf(err) != api.CodeForbidden || x.confirm() != nil {
		return err
	}
	if err := x.authenticate(); err != nil { // its user may have other roles by now
		return err
	}
	return ask()
}

// standsForFresh is standsFor for a node that may be behind the one at which the
// ticket was given out.
func (x *exchange) standsForFresh(grant *TicketGrant) (principal, error) {
	who, err := x.standsFor(grant)
	if err == nil || x.confirm() != nil {
		return who, err
	}
	return x.standsFor(grant)
}

// errAlone says that there is nobody from whom this node could hear more.
var errAlone = errors.New("this node has lost contact with the leader")

// confirm is catchUp for the sake of a refusal.
func (x *exchange) confirm() error {
	if x.s.cfg.LeaderContact() > StaleLimit {
		return errAlone
	}
	leave, err := x.s.confirms.enter()
	if err != nil {
		return err
	}
	defer leave()
	if x.s.catchUp(x.ctx()) != nil {
		return api.Errorf(api.CodeUnavailable, "this node could not reach the leader to verify the key or session").
			Do("use another node, or try again in a moment")
	}
	return nil
}

// catchUp waits until this node has what the cluster had acknowledged when it
// was called: one round of confirmation, which all who wait share.
func (s *Server) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	index, err := s.cfg.Cluster.ReadIndex(ctx)
	if err != nil {
		return err
	}
	return s.cfg.Cluster.State().Wait(ctx, index)
}
