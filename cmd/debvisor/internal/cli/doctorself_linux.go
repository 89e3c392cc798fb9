package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
	"github.com/debvisor/debvisor/internal/lib/hostaddress"
)

// Where the unit is, and where systemd notes that it starts with the machine.
const (
	unitWanted    = "/etc/systemd/system/multi-user.target.wants/debvisor.service"
	systemdRuns   = "/run/systemd/system"
	agentPatience = 3 * time.Second
)

// checkSelf looks at the node that this machine is, or at the place for one.
func checkSelf(ctx context.Context, c *node.Config) []check {
	self, err := cluster.ReadIdentity(c.DataDir)
	switch {
	case api.CodeOf(err) == api.CodeNotFound:
		return []check{checkPort(ctx, c.Listen), {
			Name: "node", State: checkSkipped, Detail: "this host is not a node yet",
			Next: "on the first host, run debvisor init; on the others, debvisor join TOKEN@HOST",
		}}
	case errors.Is(err, fs.ErrPermission):
		return []check{{Name: "node", State: checkSkipped, Detail: "permission denied for " + c.DataDir, Next: "run as root"}}
	case err != nil:
		return []check{{Name: "node", State: checkFailed, Detail: err.Error(), Next: "restore the file; or " + api.AdviceReplace}}
	}
	node := check{Name: "node", State: checkOK, Detail: fmt.Sprintf("%s of cluster %s, at %s", self.Name, self.ClusterID, c.Advertise)}
	if c.Witness {
		node.Detail += ", a witness"
	}
	address := hostaddress.Check(ctx, c.DataDir, c.Advertise, c.OverlayAddress)
	checks := []check{node, checkService(), checkAddress(address)}
	agent := checkAgent(ctx, c)
	if agent.State == checkFailed && !cluster.InUse(c.DataDir) { // a running agent has the port itself
		checks = append(checks, checkPort(ctx, c.Listen))
	}
	return append(checks, agent)
}

func checkAddress(report hostaddress.Report) check {
	c := check{Name: "address", State: checkOK, Detail: "this host has its advertised address " + report.Host}
	switch {
	case report.State == hostaddress.Missing:
		c.State, c.Detail, c.Next = checkFailed, "this host "+report.Problem(), hostaddress.Remedy
	case report.Overlay != "":
		c.State, c.Detail = checkFailed, "this host does not have its overlay address "+report.Overlay
		c.Next = "change or remove overlay_address in agent.hcl, and restart the agent"
	case report.State == hostaddress.Unresolved:
		c.State, c.Detail = checkWarning, "cannot resolve the advertised address "+report.Host
		c.Next = "repair DNS, or advertise an IP address: debvisor local set-address ADDRESS"
	case report.State == hostaddress.Translated:
		c.State, c.Detail = checkSkipped, "this host "+report.Problem()
		c.Next = "that is right behind NAT; otherwise change advertise with: debvisor local set-address NEW-ADDRESS"
	case hostaddress.Dynamic(report.Host):
		c.State, c.Detail, c.Next = checkWarning, fmt.Sprintf(dynamicAddress, report.Host), dynamicAddressAdvice
	}
	return c
}

// checkService looks whether the agent starts with the machine.
func checkService() check {
	c := check{Name: "service", State: checkOK, Detail: "debvisor.service starts at boot"}
	switch {
	case !fileExists(systemdRuns):
		c.State, c.Detail = checkSkipped, "systemd is not running"
	case !fileExists(unitWanted):
		c.State, c.Detail = checkWarning, "debvisor.service is not enabled at boot"
		c.Next = "systemctl enable --now debvisor"
	}
	return c
}

// checkAgent asks the agent of this machine whether it serves, which needs no
// key. That it does means that it reaches the leader.
func checkAgent(ctx context.Context, c *node.Config) check {
	ctx, cancel := context.WithTimeout(ctx, agentPatience)
	defer cancel()
	out := check{Name: "agent", State: checkFailed}
	if conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", c.Advertise); err != nil && cluster.InUse(c.DataDir) {
		out.Detail = "the agent is running, but does not answer at " + c.Advertise
		out.Next = "check listen and advertise in agent.hcl; after a change, run: systemctl restart debvisor"
		return out
	} else if err != nil {
		out.Detail = "nothing is listening at " + c.Advertise
		out.Next = "run systemctl start debvisor or debvisor agent; to see why it stopped: journalctl -u debvisor"
		return out
	} else if err := conn.Close(); err != nil {
		out.Detail = err.Error()
		return out
	}
	conn, err := client.New(client.Config{Addresses: []string{c.Advertise}, CAFile: cluster.CAFile(c.DataDir), Timeout: agentPatience, Agent: "debvisor/" + version})
	if err == nil {
		defer conn.Close()
		err = conn.Ready(ctx)
	}
	if err != nil {
		out.Detail, out.Next = err.Error(), "fix the reported problem; for details, run: journalctl -u debvisor"
		return out
	}
	out.State, out.Detail = checkOK, cmp.Or(c.Advertise, c.Listen)+" is serving requests and can reach the leader"
	return out
}
