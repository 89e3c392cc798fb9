package bmc

import (
	"cmp"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// answerAgeMax is twice the time between the leader's checks of a BMC.
const answerAgeMax = 12 * time.Hour

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{Conditions: map[string]service.Judge{api.KindBoard: judgeBMCs}}
}

func judgeBMCs(r *service.Report) {
	for b := range fsm.Boards.All(r.View) {
		answer := cmp.Or(fsm.Nodes.Get(r.View, b.Name), &api.Node{}).Board
		c := r.Check(&b.Meta, api.EventBMCFailed).Repair(cmdline.CheckBMC(b.Name))
		switch {
		case answer.At.Before(b.ModifiedAt):
			c.Unknown("the BMC of node %s has not been checked with its current settings", b.Name)
		case answer.Reason != "":
			c.Fail("the BMC of node %s failed: %s", b.Name, answer.Reason)
			c.Manually("Check the BMC's network connection, address and password.")
		case answer.Warning != "":
			c.Fail("the BMC of node %s has a problem: %s", b.Name, answer.Warning)
			c.Manually("Check that the BMC's address belongs to this host, that its user may control power, and that it answers promptly.")
		case r.Now.Sub(answer.At) > answerAgeMax:
			c.Unknown("the BMC of node %s has not been checked recently", b.Name)
		default:
			c.OK("the BMC of node %s answers", b.Name)
		}
		c.At(answer.At)
	}
}
