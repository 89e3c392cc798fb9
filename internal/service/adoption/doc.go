// Package adoption lets the disks outrank a restored cluster state.
//
// Each node keeps records of its volumes and their VMs (agent/internal/diskrecord). After a restore or a recovery of the cluster,
// it reports the records that are ahead of the state, and the volumes that the state does not account for. A VM whose record has
// other disks waits (fsm/vmrecord.go). This package has the conditions, and the routes that adopt or decline what was found
// (fsm/adoptdisks.go and fsm/unknownvolume.go). Package copies lists the unknown volumes.
//
// After a restore, all VMs with disks wait until the former hosts have reported, or an administrator confirms (fsm/restorewait.go).
// Then the nodes read the records in shared pools, which outlive the hosts (agent/internal/poolrecord, fsm/poolrecord.go), and take
// firmware state from backups (fsm/firmwarebackup.go).
// Newer snapshots return automatically (fsm/snapshotrecord.go).
package adoption

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Routes:     routes(),
		Advise:     advise,
		PlanNotes:  planNotes,
		Conditions: map[string]service.Judge{api.KindVM: judgeVMs, api.KindPool: judgePools, authz.KindCluster: judgeCluster},
	}
}
