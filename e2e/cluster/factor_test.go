//go:build e2e

package cluster_test

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp"
	"github.com/pquerna/otp/totp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestACodeLetsAPersonInOnceWhicheverNodeIsAsked turns a second factor on and
// signs in with it, on real processes; the next leader knows which codes are
// used up, and no file of any node holds the secret.
func TestACodeLetsAPersonInOnceWhicheverNodeIsAsked(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	dir := t.TempDir()
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	first, own := write("first", "canary tramway olive quartz"), write("own", "canary violin harbour mosaic")
	c.Must("user", "create", "ada", "--role", "viewer", "--factor-required")
	c.Must("user", "password", "ada", "--password-file", first)
	env := []string{"DEBVISOR_ADDR=" + strings.Join(c.Addresses(), ","), "DEBVISOR_CACERT=" + c.CAFile(), "XDG_CONFIG_HOME=" + dir}
	as := func(status int, args ...string) harness.Result {
		t.Helper()
		r := harness.Run(t, env, args...)
		if r.Status != status {
			t.Fatalf("%v: %v, want status %d", args, r, status)
		}
		return r
	}
	follower := c.Others(c.Leader())[0]
	as(0, "--addr", follower.Address, "login", "ada", "--password-file", first)
	as(0, "password", "--current-file", first, "--password-file", own)
	as(5, "vm", "list") // nothing before the second factor is on
	var made api.FactorSecret
	if err := json.Unmarshal([]byte(as(0, "--addr", follower.Address, "mfa", "enable", "--password-file", own, "-o", "json").Stdout),
		&made); err != nil {
		t.Fatal(err)
	}
	used := map[string]bool{}
	next := func() string { // a code that was not used yet: its period has to come
		t.Helper()
		var code string
		harness.Until(t, 3*time.Minute, "the device shows another code", func() (bool, string) {
			var err error
			code, err = totp.GenerateCodeCustom(made.Secret, time.Now(), totp.ValidateOpts{Period: 30, Digits: otp.DigitsSix})
			return err == nil && !used[code], "the same one"
		})
		used[code] = true
		return write("code", code)
	}
	var codes api.RecoveryCodes
	if err := json.Unmarshal([]byte(as(0, "mfa", "confirm", "--code-file", next(), "-o", "json").Stdout), &codes); err != nil ||
		len(codes.Codes) != api.RecoveryCodesNew {
		t.Fatalf("got %d codes, %v", len(codes.Codes), err)
	}
	as(0, "vm", "list")
	if r := c.Must("user", "list"); !strings.Contains(r.Stdout, "on") {
		t.Errorf("the list does not tell of the second factor:\n%s", r.Stdout)
	}
	as(5, "login", "ada", "--password-file", own)
	code := next()
	as(0, "--addr", follower.Address, "login", "ada", "--password-file", own, "--code-file", code)
	for _, node := range c.Addresses() {
		as(5, "--addr", node, "login", "ada", "--password-file", own, "--code-file", code)
	}
	c.Leader().Kill()
	as(5, "login", "ada", "--password-file", own, "--code-file", code)
	as(0, "login", "ada", "--password-file", own, "--code-file", write("code", codes.Codes[0]))
	as(5, "login", "ada", "--password-file", own, "--code-file", write("code", codes.Codes[0]))
	as(0, "vm", "list")
	c.Must("mfa", "reset", "ada")
	as(5, "vm", "list")
	nowhere(t, c, made.Secret, codes.Codes)
}

// nowhere looks for secrets in every file of every node.
func nowhere(t *testing.T, c *harness.Cluster, secret string, codes []string) {
	t.Helper()
	files := 0
	for _, n := range c.Nodes {
		err := filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return nil //nolint:nilerr // what goes away while we look holds nothing any more
			}
			raw, err := os.ReadFile(path)
			if err != nil {
				return nil //nolint:nilerr // the same
			}
			files++
			for _, s := range append([]string{secret, strings.ToLower(secret)}, codes...) {
				if bytes.Contains(raw, []byte(s)) || bytes.Contains(raw, []byte(strings.ReplaceAll(s, "-", ""))) {
					t.Errorf("%s holds a secret", path)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if files < 3*len(c.Nodes) {
		t.Errorf("looked into %d files", files)
	}
}
