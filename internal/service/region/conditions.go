package region

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

func judgeRegions(r *service.Report) {
	for region := range fsm.Regions.All(r.View) {
		if region.ClusterID == "" {
			continue
		}
		c := r.Check(&region.Meta, api.EventRegionUnreachable)
		switch {
		case region.State == api.RegionUnreachable:
			c.Fail("region %s is unreachable%s", region.Name, service.ReasonText(region.Reason))
			c.Manually("Start the nodes of region %s, or repair the network between the regions. If their addresses have changed, [[run: "+
				"%s|update the region.]]", region.Name, cmdline.New("region update %s --addresses HOST:PORT", region.Name))
		case r.Status.Leader == "":
			c.Unknown("region %s is not checked without a leader", region.Name).Because(authz.KindCluster, r.Cluster().Name)
		case region.State == "" || region.State == api.RegionUnknown:
			c.Unknown("region %s has not been checked yet", region.Name)
		default:
			c.OK("region %s answers, and is %s%s", region.Name, region.State, service.ReasonText(region.Reason))
		}
	}
}
