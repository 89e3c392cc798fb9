package fsmtest

import (
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func powerMakers() map[string]func(*Generator) fsm.Entry {
	return map[string]func(*Generator) fsm.Entry{
		fsm.ShutDownCluster.Op(): (*Generator).shutDownCluster,
		fsm.ShutDownHosts.Op():   (*Generator).shutDownHosts,
		fsm.ResumeCluster.Op():   (*Generator).resumeCluster,
	}
}

// shutDownCluster keeps shutdowns short, because no lease expires during one.
func (g *Generator) shutDownCluster() fsm.Entry {
	if fsm.ActiveClusterShutdown(g.view) != nil && !g.chance(4) {
		return g.shutDownHosts()
	}
	within := pick(g, 0, time.Second, time.Minute)
	return fsm.ShutDownCluster.Entry(api.ClusterShutdownArgs{Within: within, KeepHosts: g.chance(3)})
}

func (g *Generator) shutDownHosts() fsm.Entry {
	s := fsm.ActiveClusterShutdown(g.view)
	switch {
	case s == nil:
		return fsm.ShutDownHosts.Entry(fsm.HostsShutdown{})
	case s.Phase == api.ShutdownHosts:
		return g.resumeCluster()
	}
	return fsm.ShutDownHosts.Entry(fsm.HostsShutdown{Index: s.Index})
}

func (g *Generator) resumeCluster() fsm.Entry {
	if fsm.ActiveClusterShutdown(g.view) == nil && g.chance(2) {
		name := fmt.Sprint("fence-test-", g.serial)
		return fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: name, Verb: api.TaskFenceTest, Kind: api.KindNode, Object: g.node()})
	}
	return fsm.ResumeCluster.Entry(fsm.ClusterResume{})
}
