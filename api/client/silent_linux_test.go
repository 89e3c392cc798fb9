//go:build e2e

package client_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api/client"
)

// withoutPower is an address at which nothing answers, not even with a refusal: the kernel drops what
// comes for a port whose queue is full.
func withoutPower(t *testing.T) string {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	must(err)
	t.Cleanup(func() { _ = syscall.Close(fd) })
	must(syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	must(syscall.Listen(fd, 0))
	bound, err := syscall.Getsockname(fd)
	must(err)
	address := fmt.Sprintf("127.0.0.1:%d", bound.(*syscall.SockaddrInet4).Port)
	queued, err := net.Dial("tcp", address)
	must(err)
	t.Cleanup(func() { _ = queued.Close() })
	return address
}

// TestHostsWithoutPowerArePassedOverSoon: who confirms that one is off may have it first among the
// addresses. If each had the 3 s of a node that is slow to answer, the call's time would be over.
func TestHostsWithoutPowerArePassedOverSoon(t *testing.T) {
	t.Parallel()
	live := serve(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"leader":"node2"}`) })
	addresses := []string{withoutPower(t), withoutPower(t), withoutPower(t), withoutPower(t), live.URL}
	c, err := client.New(client.Config{Addresses: addresses, CACert: certificate(live.Certificate()), Timeout: 11 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if status, err := c.Status(t.Context()); err != nil || status.Leader != "node2" {
		t.Fatalf("got %v, %v", status, err)
	}
}

func TestAFrozenNodeIsPassedOverSoon(t *testing.T) {
	t.Parallel()
	frozen, err := net.Listen("tcp", "127.0.0.1:0") // the kernel connects, and nobody answers
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = frozen.Close() })
	live := serve(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"leader":"node2"}`) })
	addresses := []string{frozen.Addr().String(), frozen.Addr().String(), frozen.Addr().String(), live.URL}
	c, err := client.New(client.Config{Addresses: addresses, CACert: certificate(live.Certificate()), Timeout: 8 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if status, err := c.Status(t.Context()); err != nil || status.Leader != "node2" {
		t.Fatalf("got %v, %v", status, err)
	}
}
