package nfs4_test

import (
	"context"
	"io"
	"net"
	"testing"

	"github.com/debvisor/debvisor/internal/service/share/lib/nfs4"
	"github.com/debvisor/debvisor/internal/service/share/lib/nfs4/nfs4test"
)

const (
	failed  = "Linux NFSv4.2 node3"
	healthy = "Linux NFSv4.2 node33"

	exchangeID    = 42
	createSession = 43
)

func start(t *testing.T) (*nfs4test.Server, nfs4.Server) {
	t.Helper()
	fake, err := nfs4test.Start(failed, healthy)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(fake.Close)
	return fake, nfs4.Server{Address: fake.Address(), Minor: 2}
}

func TestOnlyEndReleasesTheStateOfOneClient(t *testing.T) {
	t.Parallel()
	fake, server := start(t)
	if err := server.Recognize(t.Context(), failed); err != nil {
		t.Fatal(err)
	}
	if err := server.Test(t.Context()); err != nil || !fake.Holds(failed) {
		t.Fatalf("got %v, and the state is held: %t", err, fake.Holds(failed))
	}
	fake.Refuse(createSession, nfs4test.Delay)
	if err := server.End(t.Context(), failed); err != nil || fake.Holds(failed) || !fake.Holds(healthy) {
		t.Errorf("got %v; held: %t and %t", err, fake.Holds(failed), fake.Holds(healthy))
	}
}

func TestARefusalIsAnErrorAndEndsNothing(t *testing.T) {
	t.Parallel()
	fake, server := start(t)
	if server.End(t.Context(), "Linux NFSv4.2 renamed") == nil {
		t.Error("an unknown client was ended")
	}
	for _, op := range []uint32{exchangeID, createSession} {
		fake.Refuse(op, nfs4test.Permission)
		if server.End(t.Context(), failed) == nil || !fake.Holds(failed) {
			t.Errorf("the refusal of operation %d was ignored", op)
		}
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if server.End(over, failed) == nil || !fake.Holds(failed) {
		t.Error("a client was ended after the deadline")
	}
	fake.KeepState()
	if server.Test(t.Context()) == nil {
		t.Error("a server that keeps the state has passed the test")
	}
}

func TestOnlyAServerThatSparesAThrowAwayClientGetsALiveIdentifier(t *testing.T) {
	t.Parallel()
	for _, rule := range []nfs4test.Rule{nfs4test.FreeBSD, nfs4test.Deceptive} {
		fake, server := start(t)
		if err := server.Recognize(t.Context(), healthy); err != nil {
			t.Fatal(err)
		}
		fake.Follow(rule) // another server has taken over the address
		for name, err := range map[string]error{"Recognize": server.Recognize(t.Context(), healthy),
			"End": server.End(t.Context(), failed), "Test": server.Test(t.Context())} {
			if err == nil {
				t.Errorf("rule %d: %s has succeeded", rule, name)
			}
		}
		if named := fake.Named(); named[healthy] != 1 || named[failed] != 0 || !fake.Holds(healthy) || !fake.Holds(failed) {
			t.Errorf("rule %d: the server got %v; held: %t and %t", rule, named, fake.Holds(healthy), fake.Holds(failed))
		}
		if left := fake.Records(); left != 0 {
			t.Errorf("rule %d: %d throw-away clients are left", rule, left)
		}
	}
}

func FuzzReply(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff"))
	f.Add(append([]byte("\x00\x00\x00\x01"), make([]byte, 24)...))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, reply []byte) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = listener.Close() }()
		go func() {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			defer func() { _ = conn.Close() }()
			head := make([]byte, 8) // the record mark and the XID
			_, _ = io.ReadFull(conn, head)
			length := len(reply) + 4
			copy(head, []byte{0x80, byte(length >> 16), byte(length >> 8), byte(length)})
			_, _ = conn.Write(append(head, reply...))
		}()
		if (nfs4.Server{Address: listener.Addr().String(), Minor: 2}).End(t.Context(), failed) == nil {
			t.Error("a single reply has ended a client")
		}
	})
}
