//go:build e2e

package client_test

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api/client"
)

// What a user shows is used up, and what is shown to a user is shown once: while a
// node is at it, for longer than it takes to give another request up, no other
// node is asked for it.
func TestWhatHappensOnceIsAskedForOnce(t *testing.T) {
	t.Parallel()
	const slow = 4 * time.Second // as on a busy machine
	for name, ask := range map[string]func(t *testing.T, c *client.Client) error{
		"sign in": func(t *testing.T, c *client.Client) error {
			_, err := c.SignIn(t.Context(), "ada", "x", "123456")
			return err
		},
		"sign out":     func(t *testing.T, c *client.Client) error { return c.SignOut(t.Context()) },
		"sign all out": func(t *testing.T, c *client.Client) error { return c.EndEverySession(t.Context()) },
		"freeze a guest": func(t *testing.T, c *client.Client) error {
			_, err := c.FreezeGuest(t.Context(), "", "web", 10)
			return err
		},
		"password":         func(t *testing.T, c *client.Client) error { return c.ChangePassword(t.Context(), "x", "y") },
		"enable a factor":  func(t *testing.T, c *client.Client) error { _, err := c.EnableFactor(t.Context(), "x"); return err },
		"confirm a factor": func(t *testing.T, c *client.Client) error { _, err := c.ConfirmFactor(t.Context(), "1"); return err },
		"renew codes":      func(t *testing.T, c *client.Client) error { _, err := c.RenewCodes(t.Context(), "1"); return err },
		"disable a factor": func(t *testing.T, c *client.Client) error { return c.DisableFactor(t.Context(), "x", "1") },
		"key": func(t *testing.T, c *client.Client) error {
			_, err := c.CreateAPIKey(t.Context(), client.NewKey{Name: "ci"})
			return err
		},
		"rotate a key": func(t *testing.T, c *client.Client) error {
			_, err := c.RotateAPIKey(t.Context(), "ci", client.NewKey{})
			return err
		},
		"token": func(t *testing.T, c *client.Client) error {
			_, err := c.CreateJoinToken(t.Context(), false)
			return err
		},
		"confirm that a host is off": func(t *testing.T, c *client.Client) error {
			_, err := c.ConfirmOffNode(t.Context(), "node3", 1, "")
			return err
		},
		"certificate": func(t *testing.T, c *client.Client) error {
			_, err := c.CreateCertificate(t.Context(), "ada", client.CertificateRequest{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var asked atomic.Int64
			h := func(w http.ResponseWriter, _ *http.Request) {
				if asked.Add(1) == 1 {
					<-time.After(slow)
				}
				w.WriteHeader(http.StatusOK)
				_, _ = w.Write([]byte("{}"))
			}
			if err := ask(t, dial(t, time.Minute, serve(t, h), serve(t, h))); err != nil {
				t.Fatal(err)
			}
			if n := asked.Load(); n != 1 {
				t.Errorf("it was asked for %d times", n)
			}
		})
	}
}
