package fsmtest

import "github.com/debvisor/debvisor/fsm"

func (g *Generator) reportFallback() fsm.Entry {
	name, _ := g.liveNode()
	return fsm.ReportFallback.Entry(fsm.NodeFallback{Node: name, Address: pick(g, "", "", "10.8.0.1:7443", "nowhere")})
}
