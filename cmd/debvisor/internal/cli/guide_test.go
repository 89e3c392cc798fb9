//go:build linux

package cli

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclparse"

	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
	"github.com/debvisor/debvisor/e2e/examples"
)

// blocksOf are the examples in HCL of a page.
func blocksOf(t *testing.T, page string) []string {
	t.Helper()
	raw, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, part := range strings.Split(string(raw), "```hcl\n")[1:] {
		block, _, ok := strings.Cut(part, "```")
		if !ok {
			t.Fatalf("%s: an example has no end", page)
		}
		out = append(out, block)
	}
	return out
}

// firstVM returns a copy of the smallest file that the manual applies, with the image tiny.
func firstVM(t *testing.T) string {
	t.Helper()
	file, err := examples.WriteTiny("../../../../docs/examples/first-vm.hcl", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func guides(t *testing.T) []string {
	t.Helper()
	pages, err := filepath.Glob("../../../../docs/guide/*.md")
	if err != nil || len(pages) < 10 {
		t.Fatalf("the guide has the pages %v, %v", pages, err)
	}
	return pages
}

// objectsIn says why a text declares no objects.
func objectsIn(text string) error {
	_, err := spec.Parse([]spec.File{{Name: "example.hcl", Data: []byte(text)}}, spec.Options{})
	return err
}

// vaultPolicy says why a text is no policy of a Vault.
func vaultPolicy(text string) error {
	var policy struct {
		Paths []struct {
			Path         string   `hcl:"path,label"`
			Capabilities []string `hcl:"capabilities"`
		} `hcl:"path,block"`
	}
	file, diagnostics := hclparse.NewParser().ParseHCL([]byte(text), "policy.hcl")
	if !diagnostics.HasErrors() {
		diagnostics = gohcl.DecodeBody(file.Body, nil, &policy)
	}
	if diagnostics.HasErrors() {
		return diagnostics
	}
	for _, p := range policy.Paths {
		for _, c := range p.Capabilities {
			if !slices.Contains([]string{"create", "read", "update", "patch", "delete", "list", "sudo", "deny"}, c) {
				return errors.New("a Vault knows no capability " + c)
			}
		}
	}
	return nil
}

// TestEveryExampleOfTheGuideIsRead: each declares objects, is for the configuration
// of a node, or is a policy of a Vault.
func TestEveryExampleOfTheGuideIsRead(t *testing.T) {
	t.Parallel()
	read := map[string]int{}
	for _, page := range guides(t) {
		for _, block := range blocksOf(t, page) {
			_, config := node.LoadConfig(writeFile(t, block))
			objects, policy := objectsIn(block), vaultPolicy(block)
			switch {
			case objects == nil:
				read["objects"]++
			case config == nil:
				read["node"]++
			case policy == nil:
				read["policy"]++
			default:
				t.Errorf("%s:\n%s\nis not read as objects: %v\nnor by a node: %v\nnor by a Vault: %v", page, block, objects, config, policy)
			}
		}
	}
	if read["objects"] < 5 || read["node"] < 5 || read["policy"] < 3 {
		t.Errorf("the guide has examples of these sorts: %v", read)
	}
}

// takenForGranted is what the examples name and do not declare.
const takenForGranted = `
tenant "granted" {
  for_each = ["examples", "shop", "ops", "infra"]
  name     = each.key
}

network "granted" {
  for_each = { inside = "br8", lan = "br9" }
  name     = each.key
  bridge   = each.value
  subnets  = ["10.80.0.0/24", "fd80::/64"]
}

firewall "web" {}

image "granted" {
  for_each = { golden = "raw", debian = "qcow2", vmlinuz = "raw", initrd = "raw", installer = "raw", win11 = "raw", virtio-win = "raw",
    win2025 = "raw" }
  name     = each.key
  format   = each.value
  sha256   = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
  size     = 16777216
}

volume "orders" {
  pool = "local"
  size = "1GiB"
  node = "node1"
}
`

// plansExamples has the cluster plan each example that declares objects, in a tenant
// where nothing else is.
func (u *user) plansExamples(t *testing.T) {
	dir := t.TempDir()
	u.must("apply --tenant examples -f " + writeIn(t, dir, "example.hcl", takenForGranted)) // the set of the examples
	value := writeIn(t, dir, "value", "canary linden quarry")
	for secret, tenant := range map[string]string{"ops/oidc": "examples", "hooks/key": "examples", "ops/vault": "ops", "boards/ops": "infra",
		"db/dump": "examples", "dns/tsig": "infra", "llm/key": "default", "ldap": "default", "app1/password": "examples"} {
		u.must("secret put " + secret + " --tenant " + tenant + " --file " + value)
	}
	grantsAccess := regexp.MustCompile(`(?m)^(user|role|oidc_provider|ldap_provider) "`) // --tenant refuses these
	planned := 0
	for _, page := range append(guides(t), "../../../../docs/hcl.md") {
		for _, block := range blocksOf(t, page) {
			if objectsIn(block) != nil || strings.Contains(block, `recovery_plan "`) { // replication_test.go has a second region
				continue
			}
			block = strings.NewReplacer("node3", "node2", `"default"`, `"examples"`).Replace(block) // there are two nodes
			args := []string{"plan", "-f", writeIn(t, dir, "example.hcl", block)}
			if !grantsAccess.MatchString(block) {
				args = append(args, "--tenant", "examples")
			}
			if got := u.run(t, args...); got.status == statusDone {
				planned++
			} else {
				t.Errorf("%s:\n%s\nstatus %d: %s", page, block, got.status, got.err)
			}
		}
	}
	files, _ := filepath.Glob("../../../../docs/examples/*-vm*.hcl")
	for _, file := range append(files, "../../../../docs/examples/cloud-init.hcl") { // as written, with the catalog's image
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		copied := writeIn(t, dir, "example.hcl", strings.ReplaceAll(string(text), `"default"`, `"examples"`))
		if got := u.run(t, "plan", "--tenant", "examples", "-f", copied); got.status != statusDone {
			t.Errorf("%s: status %d: %s", file, got.status, got.err)
		}
	}
	if planned < 25 {
		t.Errorf("only %d examples were planned", planned)
	}
}

func writeIn(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
