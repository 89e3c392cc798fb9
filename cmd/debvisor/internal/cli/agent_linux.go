package cli

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
)

const configDefault = "/etc/debvisor/agent.hcl"

func agentCommand(a *app) *cobra.Command {
	var file string
	flags := node.DefaultConfig()
	cmd := &cobra.Command{
		Use: "agent", Short: "Run the node of this machine",
		Long: `Runs the node of this machine, which debvisor init or debvisor join made, until
it is told to stop. Then the VMs that run under its lease are shut down, and
start elsewhere at once; when systemd restarts it they stay: see on_stop in the
configuration. What the configuration file says is overruled by flags. The
file is read where it is named, or at ` + configDefault + ` if it exists.

Exit status 75: a store is damaged in a way that the next start heals. 78: this
node was removed from the cluster.`,
		Example: "  debvisor agent\n  debvisor agent --config /etc/debvisor/agent.hcl --log-level debug",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			config, err := agentConfig(cmd, file, &flags)
			if err != nil {
				return &usageError{err: err}
			}
			return a.runAgent(cmd.Context(), config)
		},
	}
	f := cmd.Flags()
	f.StringVar(&file, "config", "", "configuration file (default "+configDefault+", if it exists)")
	f.StringVar(&flags.DataDir, "data-dir", flags.DataDir, "directory of the node")
	f.StringVar(&flags.Listen, "listen", "", "host:port to listen on, TCP and UDP (default: as it was made)")
	f.StringVar(&flags.Advertise, "advertise", "", "host:port where other nodes reach this one (default: as it was made)")
	f.StringVar(&flags.Hypervisor, "hypervisor", flags.Hypervisor, "auto, libvirt or sim")
	f.StringVar(&flags.LibvirtSocket, "libvirt-socket", "", "socket of libvirtd")
	f.StringVar(&flags.LogLevel, "log-level", flags.LogLevel, "trace, debug, info, warn or error")
	f.StringVar(&flags.LogFormat, "log-format", flags.LogFormat, "text or json")
	f.BoolVar(&flags.Witness, "witness", false, "the node votes and runs no guests; one that has run guests cannot become that")
	_ = cmd.MarkFlagFilename("config", "hcl")
	_ = cmd.MarkFlagDirname("data-dir")
	return cmd
}

// agentConfig reads the file and lets the flags that were given win.
func agentConfig(cmd *cobra.Command, file string, flags *node.Config) (node.Config, error) {
	config := node.DefaultConfig()
	if file == "" && fileExists(configDefault) {
		file = configDefault
	}
	if file != "" {
		var err error
		if config, err = node.LoadConfig(file); err != nil {
			return config, err
		}
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		switch f.Name {
		case "data-dir":
			config.DataDir = flags.DataDir
		case "listen":
			config.Listen = flags.Listen
		case "advertise":
			config.Advertise = flags.Advertise
		case "hypervisor":
			config.Hypervisor = flags.Hypervisor
		case "libvirt-socket":
			config.LibvirtSocket = flags.LibvirtSocket
		case "log-level":
			config.LogLevel = flags.LogLevel
		case "log-format":
			config.LogFormat = flags.LogFormat
		case "witness":
			config.Witness = flags.Witness
		}
	})
	if dir, err := filepath.Abs(config.DataDir); err == nil {
		config.DataDir = dir
	}
	if err := config.SettlePlace(); err != nil {
		return config, err
	}
	return config, config.Validate()
}

// process is what a node needs from this program.
func (a *app) process() node.Process {
	return node.Process{Version: version, Env: a.env, Log: a.errOut, Now: a.now}
}

// runAgent runs a node and gives its error an exit status.
func (a *app) runAgent(ctx context.Context, config node.Config) error {
	fatal, err := node.Run(ctx, a.process(), config)
	if fatal != nil {
		return fatalError(*fatal)
	}
	return removalError(err)
}

// startNode runs the agent of a node that was made just now.
func (a *app) startNode(ctx context.Context, p placeFlags) error {
	config := node.DefaultConfig()
	config.DataDir, config.Listen, config.Advertise, config.Witness = p.dataDir, p.listen, p.advertise, p.witness
	if dir, err := filepath.Abs(config.DataDir); err == nil {
		config.DataDir = dir
	}
	return a.runAgent(ctx, config)
}

// removalError gives the exit status to the agent's word that this node is no
// member any more, or not of this sort.
func removalError(err error) error {
	if errors.Is(err, agent.ErrWitness) {
		return &exitError{status: statusUsage, err: err}
	}
	if errors.Is(err, agent.ErrRemoved) {
		return &exitError{status: statusRemoved, err: err}
	}
	return err
}

// fatalError is the error with which a process ends that must end.
func fatalError(f cluster.Fatal) error {
	status := f.ExitStatus
	if status == cluster.ExitError && api.CodeOf(f.Err) == api.CodeForbidden {
		status = statusRemoved
	}
	return &exitError{status: status, err: f.Err}
}
