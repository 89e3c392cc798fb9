package cli

import (
	"bytes"
	"context"
	"crypto/rand"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
)

const demoRegion = "demo-standby"

// demoHostNetwork needs three nodes: an only voter would wait for a person to confirm the change.
const demoHostNetwork = `
host_network "node1" {
  interface "eth1" {}
  interface "br1" {
    type  = "bridge"
    ports = ["eth1"]
  }
}
`

var (
	//go:embed devdemo.hcl
	demoObjects []byte
	//go:embed devdemohosts.hcl
	demoHostObjects []byte
)

// startDemoRegion starts the cluster to which the demo replicates a VM. It also runs when a demo is restarted without the flag.
func (d *dev) startDemoRegion(ctx context.Context) (err error) {
	if !d.needsDemoData() && !fileExists(d.file(demoRegion)) {
		return nil
	}
	options := devOptions{dir: d.file(demoRegion), nodes: 1, hypervisor: node.HypervisorSim, region: demoRegion,
		logLevel: d.options.logLevel, network: noNetwork}
	d.standby, err = openDev(newApp(strings.NewReader(""), io.Discard, io.Discard, d.a.env), options)
	if err != nil {
		return err
	}
	return d.standby.start(ctx)
}

func (d *dev) stopDemoRegion() error {
	if d.standby == nil {
		return nil
	}
	defer d.standby.close()
	_ = os.Remove(d.standby.file("env"))
	return d.standby.stop()
}

// provideDemoObjects gives the panel's pages something to show. It runs ordinary commands, so backups and job runs are real.
func (d *dev) provideDemoObjects(ctx context.Context) error {
	if err := d.pairDemoRegion(ctx); err != nil {
		return err
	}
	objects := demoObjects
	if d.options.hostCommands {
		objects = slices.Concat(objects, []byte("\n"), demoHostObjects)
	}
	if d.options.hostCommands && len(d.nodes) >= 3 {
		objects = append(objects, demoHostNetwork...)
	}
	if err := os.WriteFile(d.file("demo-data.hcl"), objects, 0o600); err != nil {
		return err
	}
	if _, err := d.command(ctx, rand.Text(), "secret", "put", "demo/token"); err != nil {
		return err
	}
	for _, args := range [][]string{
		{"backup-store", "create", "demo", "--url", d.file("demo-backups"), "--recovery-key-out", d.file("demo-recovery.key")},
		strings.Fields("cost price-book create demo --currency EUR --cpu-hour 0.012 --memory-gib-hour 0.004 --disk-gib-month 0.08"),
		strings.Fields("cost price-book assign demo --tenant default"),
		strings.Fields("cluster set --floating-ranges 192.0.2.50-192.0.2.99"),
		strings.Fields("device-pool create demo-gpu --model 10de:2231"),
		strings.Fields("backup create db-1 --store demo"),
		strings.Fields("vm create demo-old --memory 128MiB --disk 16MiB --wait"),
		strings.Fields("vm delete demo-old --yes"),
		{"apply", "--yes", "-f", d.file("demo-data.hcl")},
		strings.Fields("job execute demo-report --wait"),
		strings.Fields("job execute demo-snapshot"),
	} {
		if _, err := d.command(ctx, "", args...); err != nil {
			return err
		}
	}
	return nil
}

func (d *dev) pairDemoRegion(ctx context.Context) error {
	if _, err := d.standby.command(ctx, "", "network", "create", "demo", "--driver", "isolated"); err != nil {
		return err
	}
	out, err := d.standby.command(ctx, "", "region", "invite", "--allow", "view,replicate", "-o", "json")
	if err != nil {
		return err
	}
	var invitation struct{ Token string }
	if err := json.Unmarshal(out, &invitation); err != nil {
		return fmt.Errorf("region invitation: %w", err)
	}
	_, err = d.command(ctx, invitation.Token, "region", "add", "--token-file", "-", "--allow", "view,replicate")
	return err
}

// command runs a command of the CLI in this cluster, whatever the environment names, and returns its output.
// A conflict is no error: an interrupted run has created the object already.
func (d *dev) command(ctx context.Context, stdin string, args ...string) ([]byte, error) {
	env := map[string]string{
		"DEBVISOR_ADDR":     strings.Join(d.addresses(), ","),
		"DEBVISOR_CACERT":   d.caFile(),
		"DEBVISOR_KEY_FILE": d.file("admin.key"),
	}
	var out, messages bytes.Buffer
	a := newApp(strings.NewReader(stdin), &out, &messages, func(name string) string { return env[name] })
	if status := run(ctx, a, args); status != 0 && status != statusConflict {
		return nil, fmt.Errorf("debvisor %s: %s", strings.Join(args, " "), strings.TrimSpace(messages.String()))
	}
	return out.Bytes(), nil
}
