package main

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/cluster/audit"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/cluster/signin"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/vault"
)

const (
	configDefault = "/etc/debvisor/agent.hcl"
	catchUpPause  = 100 * time.Millisecond
	drainTimeout  = 30 * time.Second // for requests in progress when the node stops
)

func agentCommand(a *app) *cobra.Command {
	var file string
	flags := defaultNodeConfig()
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
func agentConfig(cmd *cobra.Command, file string, flags *nodeConfig) (nodeConfig, error) {
	config := defaultNodeConfig()
	if file == "" && fileExists(configDefault) {
		file = configDefault
	}
	if file != "" {
		var err error
		if config, err = loadNodeConfig(file); err != nil {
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
	if err := config.settlePlace(); err != nil {
		return config, err
	}
	return config, config.validate()
}

// node is a running agent, with all its parts.
type node struct {
	app      *app
	config   nodeConfig
	logger   hclog.Logger
	server   *cluster.Server
	tunnels  *tunnels
	gossip   *gossiper
	stamps   *control.Stamps
	control  *control.Control
	renewals *renewals
	machine  *machine // nil on a witness
	agent    *agent.Agent
	api      *httpd.Server
	http     *http.Server
	survival survival
	fates    fates
	audit    *audit.Keeper
	auditor  atomic.Pointer[audit.Keeper] // the same, for calls of other nodes
	streams  []*audit.Stream              // of the journal to elsewhere
	desk     atomic.Pointer[signin.Desk]  // nil while the node starts
	oidc     plugins.OIDC
	hold     func(context.Context) // renews the lease of a former process; nil: there is none
	caughtUp atomic.Bool           // once since the start the state was the leader's
	stopping chan struct{}         // closed when streams and waits must end
	fatal    chan cluster.Fatal

	vaults map[string]vault.Renewer // clients of the seal and pki blocks, by the name of the block
}

// auditDir is where in a data directory waits what was refused or shown.
const auditDir = "audit"

// gcPercent lets the heap grow to three times of what lives before it is
// collected: under load that saves a tenth of the processor, and an idle node
// still takes less than 64 MiB. GOGC in the environment wins.
const gcPercent = 200

// runAgent is the life of a node: construct, wire, run, and stop in order.
func (a *app) runAgent(ctx context.Context, config nodeConfig) error {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	n, err := openNode(a, config)
	if err != nil {
		return err
	}
	fatal, err := n.run(ctx)
	if fatal != nil {
		// What makes a process end may hang, a disk for one, and a leader that
		// hangs holds up the cluster: nothing is waited for, as in a crash.
		return fatalError(*fatal)
	}
	return errors.Join(err, n.stop())
}

// startNode runs the agent of a node that was made just now.
func (a *app) startNode(ctx context.Context, p placeFlags) error {
	config := defaultNodeConfig()
	config.DataDir, config.Listen, config.Advertise, config.Witness = p.dataDir, p.listen, p.advertise, p.witness
	if dir, err := filepath.Abs(config.DataDir); err == nil {
		config.DataDir = dir
	}
	return a.runAgent(ctx, config)
}

// openNode opens the data directory and puts the parts together. Requests are
// not served yet.
func openNode(a *app, config nodeConfig) (*node, error) {
	n := &node{
		app: a, config: config, logger: config.logger(a),
		stopping: make(chan struct{}), fatal: make(chan cluster.Fatal, 1),
	}
	safe, err := config.safe()
	if err != nil {
		return nil, err
	}
	issuer, err := config.issuer()
	if err != nil {
		return nil, err
	}
	n.vaults = nodeVaults(config, safe, issuer)
	settings := cluster.Config{
		Issuer:  issuer,
		DataDir: config.DataDir, Listen: config.Listen, Advertise: config.Advertise, LogStore: config.LogStore, Timing: config.raftTiming(),
		Version: version, Logger: n.logger, OnFatal: func(f cluster.Fatal) { n.fatal <- f },
		Opening: n.holdLease, VotersFile: config.votersFile(), SignIn: n.letIn, Prove: n.proves, SecretGiven: n.noteSecret, Federate: n.letFederatedIn, OwnCert: config.TLSCert, OwnKey: config.TLSKey,
		Safe: safe, LeaveSafe: config.Seal != nil && config.Seal.Off,
	}
	if err := config.Raft.into(&settings); err != nil {
		return nil, err
	}
	server, err := cluster.Open(settings)
	if err != nil {
		return nil, err
	}
	n.server = server
	if err := n.assemble(); err != nil {
		ended, cancel := context.WithCancel(context.Background())
		cancel() // nothing has begun that could be drained
		return nil, errors.Join(err, server.Shutdown(ended))
	}
	return n, nil
}

// assemble makes the parts that need the server.
func (n *node) assemble() error {
	n.tunnels = &tunnels{server: n.server, logger: n.logger.Named("tunnel"), services: n.tunnelServices(), admit: n.admit}
	n.gossip = &gossiper{server: n.server, logger: n.logger.Named("gossip")}
	n.renewals = &renewals{node: n}
	var err error
	if n.oidc, err = n.newOIDC(); err != nil {
		return err
	}
	desk, err := signin.New(signin.Config{Cluster: replica{n.server}, Sealer: n.server, OIDC: n.oidc, Logger: n.logger})
	if err != nil {
		return err
	}
	n.desk.Store(desk)
	if err := n.newControl(map[string]control.Doer{api.TaskApply: httpd.ApplyParts(replica{n.server}, history{n.server.Journal(), n.server}), api.TaskSecretHook: n.tellHook}); err != nil {
		return err
	}
	if err := n.openMachine(); err != nil {
		return err
	}
	defer n.holdLeaseAgain()()
	if n.audit, err = audit.New(audit.Config{Cluster: n.server, Node: n.server.Self().Name, Dir: filepath.Join(n.config.DataDir, auditDir), Logger: n.logger.Named("audit")}); err != nil {
		return err
	}
	n.auditor.Store(n.audit)
	if n.streams, err = n.auditStreams(); err != nil {
		return err
	}
	registry := newRegistry(n)
	handler, err := n.newAPI(registry)
	if err != nil {
		return err
	}
	services, err := n.newServices(handler, registry)
	if err != nil {
		return err
	}
	n.api = handler
	n.http = httpd.NewServer(services.Beside(handler), n.logger.Named("http"))
	return nil
}

// run serves until ctx ends, and then ends what it started. It returns at once
// when the process must end, and why.
func (n *node) run(ctx context.Context) (*cluster.Fatal, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, loops := errgroup.WithContext(context.WithoutCancel(ctx))
	loops, endLoops := context.WithCancel(loops)
	defer endLoops()
	group.Go(n.serveAPI)
	group.Go(func() error { return n.renewVaultTokens(loops) })
	for _, loop := range []func(context.Context) error{n.tunnels.accept, n.gossip.run, n.stamps.Run, n.audit.Run, n.lead, n.runGuests, n.serveLocal} {
		group.Go(func() error { return loop(loops) })
	}
	for _, s := range n.streams {
		group.Go(func() error { return s.Run(loops) })
	}
	group.Go(func() error {
		n.announce(ctx)
		return nil
	})
	select {
	case <-ctx.Done():
	case <-loops.Done():
	case f := <-n.fatal:
		return &f, nil
	}
	cancel()
	n.logger.Info("stopping")
	_ = notifySystemd(n.app.env, "STOPPING=1") // it finds out anyway
	n.leave(loops)
	n.drain()
	endLoops()
	return nil, removalError(group.Wait())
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

// announce says that the node serves, once it has the leader's state.
func (n *node) announce(ctx context.Context) {
	for !n.caughtUp.Load() {
		if err := n.server.WaitReady(ctx); err != nil {
			return // it is stopping
		}
		if _, err := n.server.ReadIndex(ctx); err == nil {
			n.caughtUp.Store(true)
			break
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(catchUpPause):
		}
	}
	n.logger.Info("ready", "node", n.server.Self().Name, "address", n.server.Self().Address, "cluster", n.server.ClusterID())
	if err := notifySystemd(n.app.env, "READY=1"); err != nil {
		n.logger.Warn("the service manager was not told", "error", err)
	}
}

// drain takes no new requests, ends streams, and waits for the rest.
func (n *node) drain() {
	close(n.stopping)
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	if err := n.http.Shutdown(ctx); err != nil {
		n.logger.Warn("requests were still in progress", "error", err)
		_ = n.http.Close()
	}
}

// stop closes the rest, in the order that the cluster knows: leadership,
// listeners, Raft, stores.
func (n *node) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	return errors.Join(n.machine.close(), n.server.Shutdown(ctx))
}

// fatalError is the error with which a process ends that must end.
func fatalError(f cluster.Fatal) error {
	status := f.ExitStatus
	if status == cluster.ExitError && api.CodeOf(f.Err) == api.CodeForbidden {
		status = statusRemoved
	}
	return &exitError{status: status, err: f.Err}
}
