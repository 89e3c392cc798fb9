package vmimport

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func judgeVMs(r *service.Report) {
	for vm := range r.VMs() {
		if volumes := fsm.ImportVolumes(r.View, vm.ID); len(volumes) > 0 {
			judge(r, &vm.Meta, volumes[0])
		}
	}
}

func judgeVolumes(r *service.Report) {
	for v := range fsm.Volumes.All(r.View) {
		if v.Import != nil && v.OwnerVM == "" {
			judge(r, &v.Meta, v)
		}
	}
}

func judge(r *service.Report, object *api.Meta, v *api.Volume) {
	c := r.Check(object, api.EventImportIncomplete)
	for replica := range fsm.Replicas.By(r.View, "of_id", v.ID) {
		if replica.Reason != fsm.ImportIdle && !r.Down(replica.Node) {
			c.Unknown("%s %s is being imported", c.Kind, c.Key())
			return
		}
	}
	c.Fail("the import of %s %s is incomplete", c.Kind, c.Key())
	c.Manually("Repeat the import to resume it, or delete the incomplete %s. Keep the source until then.", c.Kind)
}
