// Package nfs4 ends the state of a client on an NFS 4.1 or 4.2 server, as a reboot of that client would.
//
// A client that presents a known identifier with a new verifier has restarted. Once it creates a session, the server releases the locks
// and delegations of its former self (RFC 8881, section 18.35.4, case 5). Asking whether the server knows a client also needs a false
// verifier. Linux refuses that request as the RFC demands, but FreeBSD takes it for a restart. A throw-away client therefore goes first.
package nfs4

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"
)

// Operations, and their constants.
const (
	opExchangeID      = 42
	opCreateSession   = 43
	opDestroySession  = 44
	opSequence        = 53
	opDestroyClientID = 57

	flagUpdateConfirmed = 0x40000000 // EXCHGID4_FLAG_UPD_CONFIRMED_REC_A
	callbackProgram     = 0x40000000

	verifierBytes  = 8
	clientIDBytes  = 8
	sequenceBytes  = 4
	sessionIDBytes = 16
)

const busyPause = 100 * time.Millisecond

var errUnsafe = errors.New("the NFS server cannot confirm a client identifier without ending that client's locks; FreeBSD has this limit")

// status is an nfsstat4 other than success.
type status uint32

const (
	errPermission status = 1
	errNoEntry    status = 2
	errDelay      status = 10008
	errInUse      status = 10017
	errNotSame    status = 10027
	errBadSession status = 10052
)

// Error implements error.
func (s status) Error() string {
	switch s {
	case errPermission, errInUse:
		return "the NFS server knows the client under other credentials, e.g. Kerberos"
	case errNoEntry:
		return "the NFS server does not know the client identifier"
	}
	return fmt.Sprintf("the NFS server answered with status %d", uint32(s))
}

// Server is an NFS server that speaks TCP without TLS.
type Server struct {
	Address string // IP:port
	Minor   uint32 // version of NFS 4: 1 or 2
}

// client is a confirmed identifier.
type client struct{ id, session []byte }

// Recognize returns nil if the server has a client with that identifier whose state End may end. It leaves that client unchanged.
func (s Server) Recognize(ctx context.Context, identifier string) error {
	c, done, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	return c.recognize(ctx, identifier)
}

// End releases all locks and delegations of a client. Nothing more is sent once it has returned.
func (s Server) End(ctx context.Context, identifier string) error {
	c, done, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	if err := c.recognize(ctx, identifier); err != nil {
		return err
	}
	restarted, err := c.register(ctx, identifier)
	if err != nil {
		return err
	}
	c.destroy(restarted)
	return nil
}

// Test proves that End works on the server, with a throw-away client.
func (s Server) Test(ctx context.Context) error {
	c, done, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	identifier := throwAwayIdentifier()
	victim, err := c.register(ctx, identifier)
	if err != nil {
		return err
	}
	defer c.destroy(victim)
	if err := s.End(ctx, identifier); err != nil {
		return err
	}
	err = c.useSession(victim)
	switch {
	case errors.Is(err, errBadSession):
		return nil
	case err == nil:
		return errors.New("the NFS server kept the state of a client that had restarted")
	}
	return err
}

func throwAwayIdentifier() string { return "debvisor selftest " + rand.Text() }

// recognize sends the identifier only after a throw-away client has survived the same request. Both use one connection, and no
// result is kept, because another server may take over the address.
func (c *conn) recognize(ctx context.Context, identifier string) error {
	trial := throwAwayIdentifier()
	throwAway, err := c.register(ctx, trial)
	if err != nil {
		return err
	}
	defer c.destroy(throwAway)
	if err := c.falseUpdate(trial); err != nil {
		return err
	}
	switch err := c.useSession(throwAway); {
	case errors.Is(err, errBadSession):
		return errUnsafe
	case err != nil:
		return err
	}
	return c.falseUpdate(identifier)
}

// falseUpdate asks to update a client with a wrong verifier, which the server must refuse differently for each case (7 to 9).
func (c *conn) falseUpdate(identifier string) error {
	exchanged, err := c.exchangeID(identifier, flagUpdateConfirmed)
	switch {
	case errors.Is(err, errNotSame):
		return nil
	case err != nil:
		return err
	case len(exchanged) >= clientIDBytes:
		_, _ = c.call(opDestroyClientID, exchanged[:clientIDBytes]) // the record that has replaced the client's, which expires anyway
	}
	return errUnsafe
}

// useSession sends the first request of a client's session.
func (c *conn) useSession(one client) error {
	_, err := c.call(opSequence, message(nil).fixed(one.session).words(1, 0, 0, 0))
	return err
}

func (c *conn) exchangeID(identifier string, flags uint32) ([]byte, error) {
	verifier := []byte(rand.Text()[:verifierBytes])
	return c.call(opExchangeID, message(verifier).opaque([]byte(identifier)).words(flags, 0, 0))
}

func (c *conn) register(ctx context.Context, identifier string) (client, error) {
	exchanged, err := c.exchangeID(identifier, 0)
	if err != nil {
		return client{}, err
	}
	if len(exchanged) < clientIDBytes+sequenceBytes {
		return client{}, errMalformed
	}
	channel := message{}.words(0, 8192, 8192, 1024, 8, 1, 0) // small, with one slot
	args := message{}.fixed(exchanged[:clientIDBytes+sequenceBytes]).words(0).fixed(channel).fixed(channel).words(callbackProgram, 1, 0)
	created, err := c.call(opCreateSession, args)
	if errors.Is(err, errDelay) { // a request of the former client is still being served
		select {
		case <-ctx.Done():
			return client{}, err
		case <-time.After(busyPause):
			return c.register(ctx, identifier)
		}
	}
	if err != nil {
		return client{}, err
	}
	if len(created) < sessionIDBytes {
		return client{}, errMalformed
	}
	return client{id: exchanged[:clientIDBytes], session: created[:sessionIDBytes]}, nil
}

// destroy ignores failures, because the server forgets an idle client anyway.
func (c *conn) destroy(one client) {
	_, _ = c.call(opDestroySession, one.session)
	_, _ = c.call(opDestroyClientID, one.id)
}
