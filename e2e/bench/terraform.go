package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/e2e/lint"
	"github.com/debvisor/debvisor/e2e/realtofu"
)

const tofuVMs = `
resource "debvisor_network" "lan" {
  name    = "lan"
  driver  = "nat"
  span    = "cluster"
  subnets = ["10.80.0.0/20"]
}
resource "debvisor_vm" "vm" {
  count  = 500
  name   = "vm${count.index}"
  power  = "off"
  cpus   = 1
  memory = "64MiB"
  disk   = [{ name = "root", size = "8MiB" }]
  nic    = [{ network = debvisor_network.lan.name }]
}
`

// tofuBuiltIn shows what OpenTofu itself needs for as many resources.
const tofuBuiltIn = `
resource "terraform_data" "vm" {
  count = 500
  input = { name = "vm${count.index}", disk = [{ name = "root", size = "8MiB" }], nic = [{ network = "lan" }] }
}
`

func terraformTime(ctx context.Context, b *bench) error {
	root, err := lint.Root(".")
	if err != nil {
		return err
	}
	if realtofu.Program(root) == "" {
		return errors.New("tofu is missing; run make setup-tofu")
	}
	if err := realtofu.BuildProvider(ctx, root); err != nil {
		return err
	}
	d, err := b.startWhole(ctx, "terraform")
	if err != nil {
		return err
	}
	defer d.stop()
	env := []string{"DEBVISOR_ADDR=" + strings.Join(d.addresses, ","), "DEBVISOR_CACERT=" + d.ca, "DEBVISOR_KEY=" + d.key}
	ours, err := emptyPlanTimes(ctx, root, env, tofuVMs)
	if err != nil {
		return err
	}
	builtIn, err := emptyPlanTimes(ctx, root, env, tofuBuiltIn)
	if err != nil {
		return err
	}
	b.add("tofu plan of 500 unchanged VMs",
		fmt.Sprintf("%.1fs (slowest %.1fs; %.1f times 500 built-in resources)", median(ours), slices.Max(ours), median(ours)/median(builtIn)),
		"10s", median(ours) <= 10)
	return nil
}

// emptyPlanTimes applies a configuration, and returns the seconds of five plans.
func emptyPlanTimes(ctx context.Context, root string, clusterEnv []string, config string) ([]float64, error) {
	dir, err := os.MkdirTemp("", "debvisor-tofu-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	env, err := realtofu.Prepare(root, dir)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "main.tf"), []byte(config), 0o600); err != nil {
		return nil, err
	}
	tofu := func(args ...string) error {
		cmd := exec.CommandContext(ctx, realtofu.Program(root), args...)
		cmd.Dir = dir
		cmd.Env = slices.Concat(clusterEnv, env, []string{"HOME=" + dir})
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("tofu %s: %w\n%s", args[0], err, out[max(0, len(out)-4096):])
		}
		return nil
	}
	if err := tofu("apply", "-auto-approve"); err != nil {
		return nil, err
	}
	var seconds []float64
	for range 5 {
		begun := time.Now()
		if err := tofu("plan", "-detailed-exitcode"); err != nil {
			return nil, err
		}
		seconds = append(seconds, time.Since(begun).Seconds())
	}
	return seconds, nil
}
