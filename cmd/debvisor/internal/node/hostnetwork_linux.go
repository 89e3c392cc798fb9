package node

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/debvisor/debvisor/agent/hostconfig"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/tunnel"
	"github.com/debvisor/debvisor/plugins/runner"
)

const (
	// tunnelHostNetwork has no argument. The caller sends the interfaces to preview, or null for the status.
	tunnelHostNetwork = "host-network"
	hostNetworkWait   = 8 * time.Second
)

type hostNetworkAnswer struct {
	Status *api.HostNetworkStatus `json:"status,omitzero"`
	Plan   *api.HostNetworkPlan   `json:"plan,omitzero"`
	Error  *api.Error             `json:"error,omitzero"`
}

// LocalNetwork changes this host's network without a cluster. With a root, the host is simulated below that directory.
func LocalNetwork(root string) *hostconfig.Config {
	program, _ := os.Executable() // without it, the helper fails to start and says so
	return &hostconfig.Config{Host: hostconfig.LocalHost(root), Helper: []string{program, HostHelperWord},
		Runner: runner.New(runner.Config{Dir: filepath.Join(root, "/run/debvisor-network"), Systemd: root == ""})}
}

func (n *node) answerHostNetwork(ctx context.Context, interfaces []api.HostInterface) (out hostNetworkAnswer, err error) {
	defer func() {
		if api.CodeOf(err) == api.CodeInternal {
			err = api.Errorf(api.CodeUnavailable, "cannot inspect the host: %v", err)
		}
	}()
	host, name := n.config.hostConfig().Network(), n.server.Self().Name
	if interfaces == nil {
		out.Status, err = host.Status(ctx)
		return out, err
	}
	if !n.config.HostCommands {
		return out, api.Errorf(api.CodeInvalid, "the node does not allow changes to its host").
			Do("set host_commands = true in its configuration, or run there: debvisor host-network edit")
	}
	if err := (&api.HostNetwork{Meta: api.Meta{Name: name}, Interfaces: interfaces}).Validate(); err != nil {
		return out, err
	}
	change, err := host.Plan(ctx, interfaces, func(*api.HostInterface) string { return "" })
	if err != nil {
		return out, err
	}
	n.previews.Add(change.Digest)
	change.Node, out.Plan = name, &change.HostNetworkPlan
	return out, nil
}

// serveHostNetwork serves voters only: they are trusted to have checked the user's permissions.
func (n *node) serveHostNetwork(_ context.Context, peerID string, _ json.RawMessage) (func(context.Context, net.Conn), error) {
	if !n.server.Member(peerID).Voter {
		return nil, api.Errorf(api.CodeUnavailable, "only voters can query other nodes").Do("send the request to a voter")
	}
	return func(ctx context.Context, conn net.Conn) {
		ctx, cancel := context.WithTimeout(ctx, hostNetworkWait)
		defer cancel()
		_ = conn.SetDeadline(time.Now().Add(hostNetworkWait))
		var interfaces []api.HostInterface
		if json.NewDecoder(io.LimitReader(conn, api.HostContentBytesMax)).Decode(&interfaces) != nil {
			return
		}
		out, err := n.answerHostNetwork(ctx, interfaces)
		if err != nil {
			out.Error = api.AsError(err)
		}
		n.reply(out)(ctx, conn)
	}, nil
}

// hostNetworks implements httpd.HostNetworks.
type hostNetworks struct{ n *node }

func (h hostNetworks) ask(ctx context.Context, node string, interfaces []api.HostInterface) (out hostNetworkAnswer, err error) {
	ctx, cancel := context.WithTimeout(ctx, hostNetworkWait)
	defer cancel()
	if node == h.n.server.Self().Name {
		return h.n.answerHostNetwork(ctx, interfaces)
	}
	conn, err := h.n.tunnels.Dial(ctx, node, tunnelHostNetwork, nil)
	if err != nil {
		return out, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if err = tunnel.WriteJSONLine(conn, interfaces); err == nil {
		err = json.NewDecoder(io.LimitReader(conn, telemetryAnswerBytes)).Decode(&out)
	}
	if out.Error != nil {
		return out, out.Error
	} else if err != nil || interfaces != nil && out.Plan == nil {
		return out, api.Errorf(api.CodeUnavailable, "node %s did not send a response", node).Do("retry")
	}
	return out, nil
}

func (h hostNetworks) Status(ctx context.Context, node string) (*api.HostNetworkStatus, error) {
	out, err := h.ask(ctx, node, nil)
	return out.Status, err
}

func (h hostNetworks) Preview(ctx context.Context, network *api.HostNetwork) (*api.HostNetworkPlan, error) {
	out, err := h.ask(ctx, network.Name, network.Interfaces)
	return out.Plan, err
}
