//go:build e2e

package ansible_test

import (
	"context"
	"crypto/ed25519"
	"io"
	"net"
	"strconv"
	"sync"
	"testing"

	"golang.org/x/crypto/ssh"
)

// startSSH serves SSH with a new host key on loopback until the test ends.
func startSSH(t *testing.T, serve func(ssh.NewChannel)) *net.TCPAddr {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	check(t, err)
	signer, err := ssh.NewSignerFromKey(key)
	check(t, err)
	config := &ssh.ServerConfig{NoClientAuth: true}
	config.AddHostKey(signer)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	session := func(conn net.Conn) {
		context.AfterFunc(t.Context(), func() { _ = conn.Close() })
		_, channels, requests, err := ssh.NewServerConn(conn, config)
		if err != nil {
			return
		}
		running.Go(func() { ssh.DiscardRequests(requests) })
		for channel := range channels {
			running.Go(func() { serve(channel) })
		}
	}
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { session(conn) })
		}
	})
	return listener.Addr().(*net.TCPAddr)
}

// startJumpHost forwards connections (RFC 4254, section 7.2) to one guest address, and returns its own port.
func startJumpHost(t *testing.T, dial func() (net.Conn, error)) int {
	return startSSH(t, func(request ssh.NewChannel) {
		var to struct {
			Host   string
			Port   uint32
			Origin []byte `ssh:"rest"`
		}
		err := ssh.Unmarshal(request.ExtraData(), &to)
		if err != nil || net.JoinHostPort(to.Host, strconv.Itoa(int(to.Port))) != guestSSH {
			_ = request.Reject(ssh.Prohibited, "not the guest's address")
			return
		}
		guest, err := dial()
		if err != nil {
			_ = request.Reject(ssh.ConnectionFailed, err.Error())
			return
		}
		defer func() { _ = guest.Close() }()
		channel, requests, err := request.Accept()
		if err != nil {
			return
		}
		var copying sync.WaitGroup
		copying.Go(func() { ssh.DiscardRequests(requests) })
		copying.Go(func() {
			_, _ = io.Copy(channel, guest)
			_ = channel.Close()
		})
		_, _ = io.Copy(guest, channel)
		_ = guest.Close()
		copying.Wait()
	}).Port
}

// startFakeGuest answers every command with one text.
func startFakeGuest(t *testing.T, text string) *net.TCPAddr {
	return startSSH(t, func(request ssh.NewChannel) {
		channel, requests, err := request.Accept()
		if err != nil {
			return
		}
		for r := range requests {
			_ = r.Reply(true, nil)
			if r.Type == "exec" {
				_, _ = io.WriteString(channel, text)
				_, _ = channel.SendRequest("exit-status", false, make([]byte, 4))
				_ = channel.Close()
			}
		}
	})
}
