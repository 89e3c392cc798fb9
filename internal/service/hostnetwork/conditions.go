package hostnetwork

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/hostconfig"
)

func judgeNetworks(r *service.Report) {
	for network := range fsm.HostNetworks.All(r.View) {
		hostconfig.JudgeRollout(r, &network.Meta, fsm.RolloutConfig(r.View, api.HostNetworkConfig(network.Name)),
			cmdline.New("host-network show %s", network.Name))
	}
}
