package leaks_test

import (
	"encoding/base64"
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/leaks"
)

// bird is the word that secrets of tests have in them. It is never printed whole:
// the test runner would take it for a leak.
var bird = strings.Join([]string{"can", "ary"}, "")

// privateKey is how one looks in PEM.
func privateKey(kind string) string {
	return "-----BEGIN " + kind + "PRIVATE KEY-----\n" + strings.Repeat("MHc+", 16) + "\n-----END " + kind + "PRIVATE KEY-----\n"
}

func TestSecretsAreKnownByTheirForm(t *testing.T) {
	t.Parallel()
	f, secret := leaks.New(), strings.Repeat("k7", 26)
	for name, text := range map[string]string{
		"a value":               "password=" + bird + " olive",
		"in capitals":           strings.ToUpper(bird) + "-KEY",
		"in base64":             base64.StdEncoding.EncodeToString([]byte(bird + " olive")),
		"in hexadecimal":        hex.EncodeToString([]byte("x" + bird)),
		"a key":                 "Bearer dvk_ci-2_" + secret,
		"a key behind no key":   "dvk_NAME_SECRET dvk_ci_" + secret,
		"a session":             "dvs_ada_" + secret,
		"a console's ticket":    "?ticket=dvt_node-1_" + strings.ToUpper(secret),
		"a private key":         "x_test.go:1: " + privateKey("EC "),
		"a private key in JSON": strings.ReplaceAll(privateKey(""), "\n", `\n`),
		"a token for one node":  "debvisor join debvisor1-" + strings.Repeat(secret, 2),
	} {
		if f.Find([]byte(text)) == "" {
			t.Errorf("%s is not found", name)
		}
	}
	for _, text := range []string{"", "dvk_NAME_SECRET", "dvk_ci_" + secret[:51], "debvisor1-...", "dvt_node1_" + secret, strings.ReplaceAll(privateKey(""), "PRIVATE", "PUBLIC"), "-----BEGIN PRIVATE KEY-----\nAAAA\n", "Can you see it?"} {
		if what := f.Find([]byte(text)); what != "" {
			t.Errorf("%q: got %s", text, what)
		}
	}
}

func TestFilesAreLookedThroughWhole(t *testing.T) {
	t.Parallel()
	const piece = 1 << 20
	dir := t.TempDir()
	write := func(name string, at int, text string) {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, append(make([]byte, at), text...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("a/between", piece-3, bird)
	write("late", 3*piece+7, bird)
	write("clean", 2*piece, "tramway")
	write("ca.key", 0, privateKey("")) // where it belongs
	write("node1/log", 0, privateKey(""))
	write("sim/seed", 0, bird)
	found, err := leaks.New().Files(dir, "sim")
	if all := strings.Join(found, "\n"); err != nil || len(found) != 3 || !strings.Contains(all, "between") || !strings.Contains(all, "late") || !strings.Contains(all, "node1/log holds a private key") {
		t.Errorf("got %v and %v, want the files between, late and log", len(found), err)
	}
}
