package node

import (
	"context"
	"crypto/x509"
	"os"
	"strings"

	"github.com/debvisor/debvisor/agent/board"
	"github.com/debvisor/debvisor/api"
	watcher "github.com/debvisor/debvisor/cluster/control/board"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/ipmi"
	"github.com/debvisor/debvisor/plugins/outbound"
	"github.com/debvisor/debvisor/plugins/redfish"
)

// machineUUIDFile is where the kernel shows root what the firmware tells.
const machineUUIDFile = "/sys/class/dmi/id/product_uuid"

func (n *node) boardService() service {
	return service{leader: watcher.New(), agent: board.New(board.Config{Open: n.openBoard})}
}

// openBoard is the way to the management board of another node. It reaches the address
// that was registered, and no other; never a node of this cluster.
func (n *node) openBoard(task *api.Task, row *api.Board) (plugins.Board, error) {
	return n.connectBoard(row, func(ctx context.Context) ([]byte, error) { return n.taskSecret(ctx, task, row.Credential()) })
}

func (n *node) connectBoard(row *api.Board, password func(context.Context) ([]byte, error)) (plugins.Board, error) {
	config := outbound.Config{Only: row.At(), Own: n.isMember, Fingerprint: row.FingerprintBytes()}
	if err := config.Check(row.At()); err != nil {
		return nil, api.AsError(err).On(api.KindBoard, row.Name)
	}
	if row.Driver == api.BoardIPMI {
		return ipmi.New(ipmi.Config{At: row.At(), User: row.User, Password: password}), nil
	}
	if row.CA != "" {
		config.Roots = x509.NewCertPool()
		if !config.Roots.AppendCertsFromPEM([]byte(row.CA)) {
			return nil, api.Errorf(api.CodeInvalid, "its ca contains no certificate").On(api.KindBoard, row.Name)
		}
	}
	return redfish.New(redfish.Config{At: row.At(), User: row.User, System: row.System, Client: outbound.New(config), Password: password}), nil
}

// machineUUID is what the firmware of this machine tells; empty: nothing.
func (c *Config) machineUUID() string {
	if c.Hypervisor == HypervisorSim {
		if c.Sim == nil {
			return ""
		}
		return c.Sim.UUID
	}
	raw, err := os.ReadFile(machineUUIDFile)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(raw))
}
