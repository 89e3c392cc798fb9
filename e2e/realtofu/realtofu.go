// Package realtofu prepares OpenTofu for the tests and benchmarks of the provider. It uses no registry.
package realtofu

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

const requirement = `terraform {
  required_providers {
    debvisor = { source = "debvisor/debvisor" }
  }
}
`

// Program returns the OpenTofu that make has installed in a checkout, else the one in the PATH, else "".
func Program(root string) string {
	if fetched, _ := filepath.Glob(filepath.Join(root, "bin", "opentofu-*", "bin", "tofu")); len(fetched) > 0 {
		return fetched[len(fetched)-1]
	}
	path, _ := exec.LookPath("tofu")
	return path
}

// BuildProvider brings bin/terraform-provider-debvisor of a checkout up to date.
func BuildProvider(ctx context.Context, root string) error {
	cmd := exec.CommandContext(ctx, "make", "provider")
	if packages := os.Getenv("DEBVISOR_COVER"); packages != "" { // set by make coverage
		cmd.Args = append(cmd.Args, "BUILD=go build -covermode=atomic -coverpkg=./cmd/terraform-provider-debvisor,"+packages)
	}
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("make provider: %w\n%s", err, out)
	}
	return nil
}

// Prepare makes dir a configuration that uses the provider of a checkout, and returns the variables that OpenTofu needs.
func Prepare(root, dir string) ([]string, error) {
	if err := os.WriteFile(filepath.Join(dir, "versions.tf"), []byte(requirement), 0o600); err != nil {
		return nil, err
	}
	name := filepath.Join(dir, "tofurc")
	settings := fmt.Sprintf("provider_installation {\n  dev_overrides { \"debvisor/debvisor\" = %q }\n}\n", filepath.Join(root, "bin"))
	env := []string{"TF_CLI_CONFIG_FILE=" + name, "TF_INPUT=0", "TF_CLI_ARGS=-no-color"}
	return env, os.WriteFile(name, []byte(settings), 0o600)
}
