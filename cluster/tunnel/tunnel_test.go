package tunnel

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
)

// Nodes of different releases exchange these lines.
func TestTheOpeningLinesNeverChange(t *testing.T) {
	t.Parallel()
	const line = `{"service":"console","argument":{"vm":"v1"},` +
		`"for":{"key":"k","session":"s","secret":"x","ticket":"t","from":"192.0.2.1","request":"r"}}` + "\n"
	in := Request{Service: "console", Argument: json.RawMessage(`{"vm":"v1"}`),
		For: &Caller{Key: "k", Session: "s", Secret: "x", Ticket: "t", From: netip.MustParseAddr("192.0.2.1"), Request: "r"}}
	client := &monologue{in: bytes.NewReader([]byte("{}\n"))}
	if err := in.begin(t.Context(), client); err != nil || client.out.String() != line {
		t.Errorf("sent %q, %v; want %q", &client.out, err, line)
	}
	for answer, refusal := range map[string]error{"{}\n": nil, `{"error":{`: api.Errorf(api.CodeForbidden, "no")} {
		server := &monologue{in: bytes.NewReader([]byte(line))}
		open := func(_ context.Context, _ net.Conn, got Request) (func(context.Context, net.Conn), error) {
			if got.Service != in.Service || got.For == nil || *got.For != *in.For {
				t.Errorf("received %+v, want %+v", got, in)
			}
			return func(context.Context, net.Conn) {}, refusal
		}
		if serveTunnel(t.Context(), server, hclog.NewNullLogger(), open); !strings.HasPrefix(server.out.String(), answer) {
			t.Errorf("answered %q, want the prefix %q", &server.out, answer)
		}
	}
}

func TestAServiceIsRegisteredOnce(t *testing.T) {
	t.Parallel()
	serve := func(context.Context, string, json.RawMessage) (func(context.Context, net.Conn), error) {
		return func(context.Context, net.Conn) {}, nil
	}
	tunnels := New(Config{})
	tunnels.Handle("image", BetweenNodes, serve)
	defer func() {
		if recover() == nil {
			t.Error("a second service replaced the first")
		}
	}()
	tunnels.Handle("image", BetweenNodes, serve)
}
