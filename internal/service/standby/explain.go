package standby

import (
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func lossText(loss time.Duration) string {
	if loss == 0 {
		return "no writes"
	}
	return "up to " + api.TimeSpan(loss) + " of writes"
}

// addPromotions finds the promotions of a VM among the changes of its instance.
func addPromotions(s *service.Story, key string) error {
	vm := fsm.VMs.Get(s.View, key)
	if vm == nil || vm.Standby == nil {
		return nil
	}
	return s.EachChange(api.KindInstance, vm.ID, func(s *service.Story, r *api.Record, _ *api.Change) {
		for _, c := range r.Changes {
			if r.Op != fsm.PromoteStandby.Op() || c.Kind != fsm.LocalStandbys.Kind() {
				continue
			}
			if _, after := service.Sides[api.LocalStandby](&c); after.Promoted != nil {
				p := after.Promoted
				s.Add(r, "the standby on %s was promoted; %s stayed behind on %s", p.To, lossText(p.Loss), p.From)
				if p.Backup != "" {
					s.Add(r, "its volumes were not verified first, so backup %s keeps the last round", p.Backup)
				}
			}
		}
	})
}

func explainVolume(s *service.Story, key string) string {
	v := fsm.Volumes.Get(s.View, key)
	if v.StandbyOf != "" {
		return "volume " + key + " " + fsm.StandbyVolumeError(s.View, v).Message
	}
	text := fmt.Sprintf("volume %s was last changed at index %d, %s", key, v.Modified, service.TimeText(v.ModifiedAt))
	if v.Continues != "" {
		text += "; it got this name when a standby was promoted"
	}
	return text
}
