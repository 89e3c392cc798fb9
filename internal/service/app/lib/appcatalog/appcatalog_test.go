package appcatalog_test

import (
	"bytes"
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"aead.dev/minisign"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/app/lib/appcatalog"
)

var hash = strings.Repeat("a", 64)

func lines(text string) string { return strings.ReplaceAll(text, ";", "\n") }

func vmWith(text string) string { return `vm "a" {;cpus = 1;memory = "64MiB";` + text + `;}` }

func render(t *testing.T, text string, variables map[string]string) error {
	app := &api.CatalogApp{Name: "wiki", Version: "1", HCL: lines(text)}
	_, err := appcatalog.Render(t.Context(), app, appcatalog.Installation{Tenant: "shop", Name: "docs", Variables: variables})
	return err
}

func TestAnAppStaysWithinItsInstallation(t *testing.T) {
	t.Parallel()
	const variable = `variable "x" { default = "root" };`
	passable := []string{
		variable + vmWith(`cloud_init {;file "/k" { content = secret(var.x) };}`),
		variable + vmWith(`cloud_init { user_data = secret(var.x) }`),
		variable + vmWith(`disk "d" { volume = var.x }`),
		variable + vmWith(`disk "d" { source = var.x }`),
		variable + vmWith(`devices = [var.x]`),
		variable + `volume "v" {;pool = "local";source = var.x;}`,
	}
	for _, text := range passable {
		if err := render(t, text, map[string]string{"x": "root"}); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
	for _, text := range append(passable,
		`user "eve" { roles = ["admin"] }`,
		`job "j" { for_each = [] }`,
		`set = "other";`+vmWith(""),
		vmWith(`tenant = "default"`),
		vmWith(`labels = { managed-by = "other" }`),
		vmWith(`cloud_init { user_data = secret(var.name) }`),
		`network "n" {;driver = "bridge";bridge = "br0";}`,
		`network "n" {;driver = "nat";subnets = ["10.80.0.0/24"];host_ports = ["tcp/22"];}`,
		`image "i" {;shared = true;checksum = "`+hash+`";}`,
		`image "i" {;url = "https://example.com/i";checksum = "https://example.com/SUMS";}`,
	) {
		if err := render(t, text, nil); api.CodeOf(err) != api.CodeInvalid || !strings.Contains(err.Error(), "an app ") {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

func TestBuiltInAppsRenderAndKeepTheirContent(t *testing.T) {
	t.Parallel()
	released := map[string]string{"docker@1.0.0": "166244812fba", "nginx@1.0.0": "50c2cac8b8a1", "postgresql@1.0.0": "fe81f72ad84e"}
	key := "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHUbDYjIGRgLlHDyaGdoAZpaLZmHyXkZi6XWmVgxGJEZ ops\n"
	for _, app := range appcatalog.Builtin() {
		if digest := app.Digest()[:12]; released[app.Ref()] != digest {
			t.Errorf("%s has the digest %s; changed content needs a new version", app.Ref(), digest)
		}
		all := map[string]string{"ssh_key": key, "network": "lan", "clients": `["192.0.2.0/24"]`}
		if app.Name == "postgresql" {
			all["password_secret"] = "db/root"
		}
		for _, variables := range []map[string]string{nil, all} {
			if _, err := appcatalog.Render(t.Context(), &app, appcatalog.Installation{Tenant: "shop", Name: "a", Variables: variables}); err != nil {
				t.Error(err)
			}
		}
	}
}

func build(t testing.TB, files map[string]string) (*api.CatalogIndex, error) {
	directory := fstest.MapFS{}
	for name, text := range files {
		directory[name] = &fstest.MapFile{Data: []byte(lines(text))}
	}
	index := &api.CatalogIndex{Format: api.CatalogFormat, Name: "corp", Serial: 1, Expires: time.Unix(1<<32, 0)}
	return index, appcatalog.Builder{Files: directory, Warn: func(string) {}}.Build(t.Context(), index)
}

func TestBuildReadsBothLayoutsAndAnyLineEnding(t *testing.T) {
	t.Parallel()
	text := `# Wiki;variable "list" { type = list(string) };image "i" { checksum = "` + hash + `" };`
	index, err := build(t, map[string]string{"wiki/1.0.hcl": text, "wiki@2.0.hcl": api.ByteOrderMark + strings.ReplaceAll(text, ";", "\r\n"),
		".git/x.hcl": "", "withdrawn.txt": "# comment;wiki@1.0\tloses data;"})
	if err != nil || len(index.Apps) != 2 {
		t.Fatalf("got %+v, %v", index, err)
	}
	app := index.Apps[1]
	if app.Digest() != index.Apps[0].Digest() || app.Description != "Wiki" || !slices.Equal(app.Images, []string{"sha256:" + hash}) ||
		!slices.Equal(index.Withdrawn, []api.CatalogWithdrawal{{Name: "wiki", Version: "1.0", Reason: "loses data"}}) {
		t.Errorf("got %+v", index)
	}
	for name, text := range map[string]string{"wiki.hcl": vmWith(""), "a/1.hcl": vmWith("cpu = 2"), "b/1.hcl": `user "u" {}`,
		"c/1.hcl": strings.Repeat("#", api.AppSourceBytesMax+1), "withdrawn.txt": "wiki 1.0", "README": ""} {
		if _, err := build(t, map[string]string{name: text}); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

func FuzzOnlyTheSignedIndexVerifies(f *testing.F) {
	public, private, _ := minisign.GenerateKey(rand.Reader)
	_, other, _ := minisign.GenerateKey(rand.Reader)
	index, _ := build(f, map[string]string{"wiki/1.0.hcl": vmWith("")})
	raw, err := appcatalog.Encode(index)
	if err != nil {
		f.Fatal(err)
	}
	verify := func(index []byte, signature string) error {
		_, _, err := appcatalog.Verify(api.CatalogImport{Index: index, Signature: signature}, []string{public.String()})
		return err
	}
	signature := string(minisign.Sign(private, raw))
	if err := verify(raw, strings.ReplaceAll(signature, "\n", "\r\n")); err != nil || verify(raw, string(minisign.Sign(other, raw))) == nil {
		f.Fatalf("got %v, or another key was accepted", err)
	}
	f.Add(bytes.Replace(raw, []byte("64MiB"), []byte("65MiB"), 1), signature)
	f.Add(raw[1:], "")
	f.Fuzz(func(t *testing.T, altered []byte, signature string) {
		_, _ = appcatalog.Decode(altered)
		if verify(altered, signature) == nil && !bytes.Equal(altered, raw) {
			t.Error("an altered index was accepted")
		}
	})
}

func TestVersionsAreOrdered(t *testing.T) {
	t.Parallel()
	order := []string{"1.2", "1.9.0", "1.10.0-rc.2", "1.10.0-rc.10", "1.10.0", "2"}
	if !slices.IsSortedFunc(order, appcatalog.CompareVersions) {
		t.Errorf("%q is not sorted", order)
	}
}
