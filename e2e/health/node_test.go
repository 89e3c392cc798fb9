package health_test

import (
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service"
)

func silence(nodes ...string) fault {
	return fault{"unreachable " + strings.Join(nodes, " and "), func(w *world) {
		for _, node := range nodes {
			w.silent[node] = true
		}
		if len(nodes) > 1 {
			w.leader = ""
		}
	}, reconnect}
}

func reconnect(w *world) {
	clear(w.silent)
	w.leader = "node1"
}

// onHost changes what node3 says about its host.
func onHost(name string, change func(h *service.HostReport)) fault {
	return fault{name, func(w *world) { change(w.hosts["node3"]) }, func(w *world) { w.repairHost("node3") }}
}

// inReport changes what a node reports to the log.
func inReport(name, node string, change func(r *fsm.NodeReport)) fault {
	return fault{name, func(w *world) { w.reportNode(node, change) }, func(w *world) { w.reportNode(node, func(*fsm.NodeReport) {}) }}
}

func nodePromises() []promise {
	node3 := func(code string, faults ...fault) promise {
		return promise{kind: api.KindNode, name: "node3", code: code, faults: faults}
	}
	return []promise{
		{kind: authz.KindCluster, name: "here", code: api.EventQuorumLost, faults: []fault{
			silence("node2", "node3"),
			{"no election succeeds", func(w *world) { w.leader = "" }, reconnect}}},
		node3(api.EventNodeDown, silence("node3"),
			fault{"powered off", func(w *world) { w.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node3", Epoch: 1})) },
				func(w *world) { w.register("node3") }}),
		node3(api.EventNodeUnhealthy,
			inReport("no hypervisor", "node3", func(r *fsm.NodeReport) { r.Hypervisor = api.HypervisorInfo{Reason: "connection refused"} }),
			onHost("no rules", func(h *service.HostReport) { h.RulesProblem = "nft is not installed" }),
			fault{"locked", func(w *world) { w.complaints["node3"] = "its seal keys are locked" }, func(w *world) { clear(w.complaints) }}),
		node3(api.EventWritesFailing,
			onHost("full", func(h *service.HostReport) { h.WriteProblem = "its data directory is full" }),
			onHost("read-only", func(h *service.HostReport) { h.WriteProblem = "read-only file system" })),
		node3(api.EventHostMemoryLow,
			onHost("used up", func(h *service.HostReport) { h.Memory.Used = 96 }),
			onHost("a module is lost", func(h *service.HostReport) { h.Memory.Total = 51 })),
		node3(api.EventRootFilesystemFull,
			onHost("bytes", func(h *service.HostReport) { h.Root.Used = 90 }),
			onHost("inodes", func(h *service.HostReport) { h.RootInodes.Used = 99 })),
		node3(api.EventAuditLogFilling,
			onHost("a busy job", func(h *service.HostReport) { h.AuditLog.DailyBytes *= 2 }),
			onHost("its archive is gone", func(h *service.HostReport) { h.AuditLog.Unpruned = true })),
		node3(api.EventAuditLogDamaged,
			onHost("its file was set aside", func(h *service.HostReport) { h.AuditLog.Damage = "a page is invalid" }),
			onHost("on release 1.0.0", func(h *service.HostReport) { h.AuditLog.DamagedThrough = 320 })),
		node3(api.EventServicePanicked,
			onHost("once", func(h *service.HostReport) { h.Panics = panics.Report{Count: 1, Function: "job.schedule", At: h.At} }),
			onHost("long ago", func(h *service.HostReport) { h.Panics = panics.Report{Count: 9, At: h.At.AddDate(0, -1, 0)} })),
		node3(api.EventClockWrong,
			onHost("ahead", func(h *service.HostReport) { h.ClockOffset = time.Minute }),
			onHost("behind", func(h *service.HostReport) { h.ClockOffset = -time.Minute }),
			onHost("once ahead", func(h *service.HostReport) { h.ClusterAhead = 8 * time.Hour })),
	}
}
