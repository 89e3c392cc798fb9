package spec_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func TestABlockOfCloudInitIsReadAlone(t *testing.T) {
	t.Parallel()
	read := func(text string) (*api.CloudInit, error) {
		return spec.ParseCloudInit(spec.File{Name: "seed.hcl", Data: []byte(text)})
	}
	got, err := read("cloud_init {\n  hostname = \"shop\"\n  user \"ada\" {\n    password_hash = secret(\"db/root\")\n  }\n}\n")
	if err != nil || got.Hostname != "shop" || len(got.Users) != 1 || got.Users[0].PasswordHashSecret != "db.root" {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err = read("cloud_init {}"); err != nil || got == nil {
		t.Errorf("an empty block: got %+v, %v", got, err)
	}
	for text, want := range map[string]string{
		"":                               "seed.hcl:1:1: contains no cloud_init block",
		"hostname = \"shop\"\n":          "seed.hcl:1:1: unknown attribute",
		"\nvm \"web\" {}\n":              "seed.hcl:2:1: unknown block",
		"cloud_init {}\ncloud_init {}\n": "seed.hcl:2:1: duplicate block",
		"cloud_init {\n user \"a\" {\n  sudo = var.x\n }\n}\n": "seed.hcl:3:10",
		"cloud_init {":                          "seed.hcl:1:",
		"#cloud-config\nusers: []\n":            "seed.hcl:1:1: is cloud-init user-data",
		strings.Repeat("#", spec.FileSizeMax+1): "FileSizeMax",
	} {
		if got, err := read(text); err == nil || got != nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: got %+v, %v; want %q", text, got, err, want)
		}
	}
}
