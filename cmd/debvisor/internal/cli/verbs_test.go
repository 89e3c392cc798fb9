//go:build linux

package cli

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func nounsByKind(root *cobra.Command) map[string]*cobra.Command {
	nouns := map[string]*cobra.Command{}
	walk(root, func(cmd *cobra.Command) {
		if kind := cmd.Annotations[kindAnnotation]; kind != "" {
			nouns[kind] = cmd
		}
	})
	return nouns
}

// generatedRoot has no hand-written command or text, so every kind is in the position of a new one.
func generatedRoot(a *app) *cobra.Command {
	root := &cobra.Command{Use: "debvisor"}
	addStandardVerbs(a, root, nil, "")
	return root
}

func TestEveryWritableKindHasTheStandardVerbs(t *testing.T) {
	t.Parallel()
	for _, root := range []*cobra.Command{newRoot(), generatedRoot(&app{})} {
		nouns := nounsByKind(root)
		for _, kind := range api.Kinds() {
			if !kind.UserEdits {
				continue
			}
			if nouns[kind.Name] == nil {
				t.Fatalf("kind %s has no command", kind.Name)
			}
			for verb, changes := range map[string]bool{"list": false, "show": false, "create": true, "set": true, "delete": true} {
				if kind.Name == api.KindConfig && verb != "show" && verb != "set" {
					continue
				}
				if cmd := subcommand(nouns[kind.Name], verb); cmd == nil || changes && cmd.Flag("plan") == nil {
					t.Errorf("%s %s is missing, or has no --plan", nouns[kind.Name].CommandPath(), verb)
				}
			}
		}
	}
}

func TestGeneratedFlagsTakeNoSecrets(t *testing.T) {
	t.Parallel()
	root := generatedRoot(&app{})
	vm := subcommand(root, "vm create")
	if vm.Flag("cloud-init-user-data") != nil || strings.Contains(vm.Flag("cloud-init-user").Usage, "password_hash,") {
		t.Errorf("a confidential attribute has a flag:\n%s", vm.UsageString())
	}
	if board := subcommand(root, "board create"); board.Flag("secret") != nil || board.Flag("secret-name") == nil {
		t.Errorf("the name of a secret could be taken for its value:\n%s", board.UsageString())
	}
}

func TestStandardVerbsWork(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	for kind, noun := range nounsByKind(newRoot()) {
		if kind != api.KindConfig {
			u.must(shortPath(noun) + " list")
		}
	}
	u.must("user create ada --role viewer")
	u.must("alert receiver create ada --url https://127.0.0.1:1/hook")
	u.must("oncall rotation create ops --users ada --start 2026-01-05")
	dir := t.TempDir()
	u.must("license keygen --out " + dir + "/key")
	u.must("license issuer create own --public-key " + dir + "/key.pub")
	u.must("license issue --tenant default --valid 1y --key " + dir + "/key --out " + dir + "/license")
	end := " --end " + u.app().now().AddDate(0, 0, 2).Format("2006-01-02T15:04")
	for _, c := range []struct{ noun, name, create, set, kept, changed string }{
		{"cost config", "", "--provider acme", "--pue 1.4", "acme", "1.4"},
		{"system config", "", "--detector iqr", "--history-max 1GiB", "iqr", "1073741824"},
		{"cost price-book", "x", "--currency EUR --cpu-hour 0.012", "--add-rate from=2099-01-01", "0.012", "2099"},
		{"volume", "x", "--size 16MiB", "--protected=false --label a=blue", "16777216", "blue"},
		{"plugin", "x", "--sha256 " + strings.Repeat("ab", 32), "--settings a=blue", "abab", "blue"},
		{"host-config", "x", "--nodes a=none --packages chrony", "--drift repair", "chrony", "repair"},
		{"service-cert", "x", "--nodes a=none --names a.example.com --directory /etc/x/tls", "--group web", "/etc/x/tls", "web"},
		{"alert silence", "x", "--match node=node1" + end, "--reason disks", "node1", "disks"},
		{"oncall override", "x", "--rotation ops --user ada" + end, "--label a=blue", "ada", "blue"},
		{"license", "x", "--token-file " + dir + "/license", "--label a=blue", "token", "blue"},
		{"flag", "newCheckout", "--description Checkout", "--percent 12.5", "Checkout", "12.5"},
	} {
		line := func(verb, flags string) string { return strings.Join([]string{c.noun, verb, c.name, flags}, " ") }
		u.says(line("create", c.create+" --plan"), "to create")
		u.must(line("create", c.create))
		u.exits(statusConflict, line("create", c.create))
		u.must(line("set", c.set))
		u.says(line("show", "-o json"), c.kept, c.changed)
		u.must(line("show", ""))
		u.must(line("delete", ""))
	}
	u.must("cost config set --pue 1.2")
	u.says("cost config show", "pue = 1.2")
	for _, noun := range []string{"job", "replication", "image", "acme-cert", "host-network", "license"} {
		flag := map[bool]string{true: "--rpo 1m", false: "--label a=b"}[noun == "replication"]
		u.exits(statusNotFound, noun+" set missing "+flag)
	}
	u.must("job create night --every 24h --action stop --vms env=test")
	u.says("job set night --every 6h --plan", `~ every = "24h" -> "6h"`)
}

func (u *user) app() *app {
	return newApp(strings.NewReader(""), io.Discard, io.Discard, func(name string) string { return u.env[name] })
}

// editingReader runs edit before it is first read.
type editingReader struct {
	io.Reader
	edit func()
}

func (r *editingReader) Read(p []byte) (int, error) {
	r.edit()
	r.edit = func() {}
	return r.Reader.Read(p)
}

func TestSetNeverOverwritesANewerEdit(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	key := t.TempDir() + "/issuer"
	u.must("license keygen --out " + key)
	u.must("license issuer create x --public-key " + key + ".pub")
	var issuer api.LicenseIssuer
	decodeJSON(t, u.must("license issuer show x -o json"), &issuer)
	a := u.app() // it reads its input between reading and saving the object
	a.in = &editingReader{bytes.NewBufferString(issuer.PublicKey), func() { u.must("license issuer set x --description newer") }}
	if status := run(t.Context(), a, strings.Fields("license issuer set x --public-key-file - --label a=b")); status != statusConflict {
		t.Errorf("status %d, want a conflict", status)
	}
	u.says("license issuer show x", "newer")
}
