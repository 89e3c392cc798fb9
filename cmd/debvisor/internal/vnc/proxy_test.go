//go:build linux

package vnc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// rfbDisplay is the far end of a display that asks for no password and then
// says its name.
func rfbDisplay(t *testing.T) func() (io.ReadWriteCloser, error) {
	return func() (io.ReadWriteCloser, error) {
		near, far := net.Pipe()
		t.Cleanup(func() { near.Close(); far.Close() })
		go func() {
			if welcome(far, "") == nil {
				_, _ = io.ReadFull(far, make([]byte, 1)) // ClientInit
				_, _ = io.WriteString(far, "the display")
			}
		}()
		return near, nil
	}
}

// viewer makes a viewer's side of the handshake.
func viewer(conn net.Conn, version, password string) error {
	hello := make([]byte, 12)
	if _, err := io.ReadFull(conn, hello); err != nil {
		return err
	}
	if _, err := io.WriteString(conn, version); err != nil {
		return err
	}
	length := 2
	if version == "RFB 003.003\n" {
		length = 4
	}
	kinds := make([]byte, length)
	if _, err := io.ReadFull(conn, kinds); err != nil {
		return err
	}
	kind := kinds[length-1]
	if length == 2 {
		if _, err := conn.Write([]byte{kind}); err != nil {
			return err
		}
	}
	if kind == rfbPassword {
		challenge := make([]byte, rfbChallenge)
		if _, err := io.ReadFull(conn, challenge); err != nil {
			return err
		}
		answer, err := answerChallenge(challenge, password)
		if err != nil {
			return err
		}
		if _, err := conn.Write(answer); err != nil {
			return err
		}
	}
	result := make([]byte, 4)
	if kind == rfbPassword || version == rfbVersion {
		if _, err := io.ReadFull(conn, result); err != nil {
			return err
		}
	}
	if !bytes.Equal(result, make([]byte, 4)) {
		return errors.New("refused")
	}
	if _, err := conn.Write([]byte{1}); err != nil {
		return err
	}
	name := make([]byte, len("the display"))
	if _, err := io.ReadFull(conn, name); err != nil || string(name) != "the display" {
		return errors.Join(err, errors.New("got "+string(name)))
	}
	return nil
}

func TestViewersAreJoinedWithTheDisplay(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{Open: rfbDisplay(t), Password: "secret78", Notef: func(string, ...any) {}}
	var served sync.WaitGroup
	served.Go(func() {
		if err := p.Serve(ctx, listener); err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	for _, version := range []string{"RFB 003.003\n", "RFB 003.007\n", rfbVersion} {
		conn, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(drawPatience))
		if err := viewer(conn, version, "secret78"); err != nil {
			t.Errorf("%q: %v", version, err)
		}
		conn.Close()
	}
	cancel()
	served.Wait()
}

// FuzzHandshakesWithViewers: nobody is let in who does not know the password, and where
// there is none the display gets every byte behind the handshake.
func FuzzHandshakesWithViewers(f *testing.F) {
	for _, seed := range []string{"", "RFB 003.003\n\x01", "RFB 003.007\n\x01\x01", rfbVersion + "\x01\x01", rfbVersion + "\x02" + strings.Repeat("\x00", rfbChallenge) + "\x01",
		"RFB 003.003\n" + strings.Repeat("\xff", rfbChallenge), rfbVersion + "\x02short", rfbVersion + "\x00", "RFB 999.999\n\x01", "GET / HTTP/1.1\r\n\r\n", "RFB 003"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, said []byte) {
		for _, password := range []string{"secret78", ""} {
			in, heard := bytes.NewReader(said), &bytes.Buffer{}
			err := welcome(struct {
				io.Reader
				io.Writer
			}{in, heard}, password)
			length := len(rfbVersion) // of the handshake
			if !bytes.HasPrefix(said, []byte("RFB 003.003")) {
				length++
			}
			good := password == "" && len(said) >= length && (length == len(rfbVersion) || said[length-1] == rfbNone)
			if (err == nil) != good || good && in.Len() != len(said)-length || heard.Len() > 100 {
				t.Fatalf("%q with the password %q: %v, %d bytes left, answered %q", said, password, err, in.Len(), heard)
			}
		}
	})
}

func TestViewerPasswordsDiffer(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for range 200 {
		p := NewPassword()
		if len(p) != viewerPassLength || strings.Trim(p, viewerLetters) != "" || seen[p] {
			t.Fatalf("password %q", p)
		}
		seen[p] = true
	}
}
