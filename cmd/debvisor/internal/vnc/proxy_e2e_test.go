//go:build e2e && linux

package vnc

import (
	"net"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestWrongPasswordsEndTheProxy(t *testing.T) {
	t.Parallel()
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{Open: rfbDisplay(t), Password: "secret78", Notef: func(string, ...any) {}}
	ended := make(chan error, 1)
	go func() { ended <- p.Serve(t.Context(), listener) }()
	for range passwordTries {
		conn, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(drawPatience))
		if err := viewer(conn, rfbVersion, "guess"); err == nil {
			t.Fatal("a wrong password was let in")
		}
		conn.Close()
	}
	select {
	case err := <-ended:
		if api.CodeOf(err) != api.CodeForbidden {
			t.Errorf("got %v, want CodeForbidden", err)
		}
	case <-time.After(drawPatience):
		t.Fatal("the proxy lets them guess on")
	}
}
