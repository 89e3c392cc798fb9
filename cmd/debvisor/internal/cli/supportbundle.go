package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/telemetry"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/supportbundle"
)

func supportBundleCommand(a *app) *cobra.Command {
	var out string
	config := supportbundle.Config{Dial: a.nodeClient, Version: version}
	cmd := &cobra.Command{
		Use: "support-bundle", Short: "Collect status, logs and profiles into one file",
		Long: `Collects the status, logs, metrics and profiles of all nodes into a .tar.gz
file. It also works while nodes are down or the quorum is lost, and lists what
it could not collect. A complete bundle needs a cluster admin.

Secrets are omitted. Names, labels and addresses are not, so read the file
before you share it. Nothing is uploaded.`,
		Example: "  debvisor support-bundle\n  debvisor support-bundle --out slow.tar.gz --duration 30s",
		Args:    exactly(),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, _ []string) error {
		if d := config.CPUDuration; d != 0 && (d < telemetry.PprofDurationMin || d > telemetry.PprofDurationMax) {
			return usage(cmd, "--duration must be 0, or from %v to %v", telemetry.PprofDurationMin, telemetry.PprofDurationMax)
		}
		name, err := outFileName(cmd, out, a.wallNow().UTC().Format("debvisor-support-20060102-150405.tar.gz"))
		if err != nil {
			return err
		}
		config.Cluster = c
		return a.saveBundle(ctx, name, config)
	})
	cmd.Flags().StringVar(&out, "out", "", "file to write, which must not exist (default: debvisor-support-TIME.tar.gz)")
	cmd.Flags().DurationVar(&config.CPUDuration, "duration", telemetry.PprofDurationDefault,
		"length of the CPU profiles, at most 1m; 0 omits them")
	return cmd
}

func (a *app) saveBundle(ctx context.Context, name string, config supportbundle.Config) error {
	var missing []supportbundle.Missing
	size, err := saveNewFile(name, func(file io.Writer) (err error) {
		a.notef("collecting; this can take a minute if a node is down")
		missing, err = supportbundle.Write(ctx, file, config)
		return err
	})
	if err != nil {
		return err
	}
	if a.structured() {
		return a.emit(map[string]any{"file": name, "size_bytes": size, "missing": missing})
	}
	for _, m := range missing {
		a.say(2, clean("not collected: "+m.Path+": "+m.Reason))
	}
	a.printf("wrote %s to %s\n", api.FormatSize(size), clean(name))
	return nil
}

// nodeClient returns a client that uses only the node at an address.
func (a *app) nodeClient(address string) (*client.Client, error) {
	if a.region != "" {
		return nil, errors.New("--region passes all requests through this cluster")
	}
	key, err := a.key()
	if err != nil {
		return nil, err
	}
	return a.clientAt([]string{address}, key, requestTimeout)
}

func nodePprofCommand(a *app) *cobra.Command {
	var out, profileType string
	var duration time.Duration
	cmd := &cobra.Command{
		Use: "pprof NAME", Short: "Record a CPU, heap or goroutine profile of an agent",
		Long: `Records a profile of a node's agent for "go tool pprof". It holds call stacks
and counts, and no contents of memory. Only cluster admins may record one.`,
		Example: "  debvisor node pprof node1 --duration 30s\n  debvisor node pprof node1 --type heap --out heap.pprof",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(nodes()),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		if duration == 0 && cmd.Flags().Changed("duration") { // the client would ask for the default
			return api.Invalid("duration", "must not be zero").Allow("%v to %v", telemetry.PprofDurationMin, telemetry.PprofDurationMax)
		}
		name, err := outFileName(cmd, out, args[0]+"-"+profileType+".pprof")
		if err != nil {
			return err
		}
		return a.download(name, func(file io.Writer) error {
			profile, err := c.Pprof(ctx, args[0], profileType, duration)
			if err != nil {
				return err
			}
			_, err = file.Write(profile.Data)
			return err
		})
	})
	cmd.Flags().StringVar(&out, "out", "", "file to write, which must not exist (default: NAME-TYPE.pprof)")
	cmd.Flags().StringVar(&profileType, "type", telemetry.PprofCPU, "type of the profile: cpu, heap or goroutine")
	cmd.Flags().DurationVar(&duration, "duration", 0, "length of a CPU profile, from 1s to 1m (default 10s)")
	return cmd
}

// outFileName returns the value of --out, or the default if the flag was not given.
func outFileName(cmd *cobra.Command, out, defaultName string) (string, error) {
	if out == "-" || out == "" && cmd.Flags().Changed("out") {
		return "", usage(cmd, "--out needs the name of a file")
	}
	return cmp.Or(out, defaultName), nil
}
