package vmimport

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// beginGrace is how long a node may take to report the transfer of an import that has just begun.
const beginGrace = 5 * time.Second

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
	beginning := v.Import.Attempt == r.View.Index() && r.Now.Sub(v.ModifiedAt) < beginGrace
	for replica := range fsm.Replicas.By(r.View, "of_id", v.ID) {
		if (beginning || replica.Reason != fsm.ImportIdle) && !r.Down(replica.Node) {
			c.Unknown("%s %s is being imported", c.Kind, c.Key())
			return
		}
	}
	c.Fail("the import of %s %s is incomplete", c.Kind, c.Key())
	c.Manually("Repeat the import to resume it, or delete the incomplete %s. Keep the source until then.", c.Kind)
}
