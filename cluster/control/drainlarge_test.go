package control_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
)

// countingPlacer counts its pictures.
type countingPlacer struct {
	firstFit
	pictures atomic.Int64
}

func (p *countingPlacer) Begin(view *fsm.View) control.Round {
	p.pictures.Add(1)
	return p.firstFit.Begin(view)
}

func TestALargeDrainSharesPicturesAndStillHeedsEachMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const vms = 24
		c := threeNodes(t)
		for n := range vms {
			c.runningOn(2, fmt.Sprint("vm", n))
		}
		placer := &countingPlacer{}
		l := lead(t, c, newControl(t, c, func(conf *control.Config) {
			conf.Placer = placer
			conf.MoveEnds = func(_ context.Context, vm *api.VM, to []string) (string, []*api.Error) {
				if vm.Name == "vm5" {
					return "", []*api.Error{api.Errorf(api.CodeConflict, "it has devices that cannot move")}
				}
				return to[0], nil
			}
		}), 2)
		defer l.stop()
		submitDrain(c, "drain", "node2", `{"parallel":1}`)
		newMovers(c).until(l, "the drain has ended", func() bool { return c.task("drain").Ended() })
		if owned(c.f.Read(), "node2") != 1 || c.owner("vm5") != "node2" {
			t.Errorf("got %+v", c.task("drain"))
		}
		if got := placer.pictures.Load(); got > vms*3/2 {
			t.Errorf("%d pictures for %d VMs", got, vms)
		}
	})
}
