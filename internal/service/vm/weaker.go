package vm

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/strength"
	"github.com/debvisor/debvisor/internal/service"
)

func weakenings(s *service.Survey) {
	unprotected := func(kind string, object *api.Meta) {
		s.Add(service.Safeguard{Type: api.RiskDeletion, Kind: kind, Object: object, Loss: func(*fsm.View) string {
			return kind + " " + service.ShortKey(object) + " is no longer protected from deletion"
		}})
	}
	for was, is := range service.Edited(s, fsm.Volumes) {
		if was.ID == is.ID && was.Protected && !is.Protected {
			unprotected(api.KindVolume, &was.Meta)
		}
	}
	for was, is := range s.RemainingVMs() {
		if was.Protected && !is.Protected {
			unprotected(api.KindVM, &was.Meta)
		}
		if was.TPM && !is.TPM {
			s.Add(service.Safeguard{Type: api.RiskTPM, Kind: api.KindVM, Object: &was.Meta, Loss: func(*fsm.View) string {
				return "vm " + service.ShortKey(&was.Meta) + " loses its TPM; disks whose keys it holds, e.g. with BitLocker, " +
					"then open only with their recovery keys"
			}})
		}
		if was.Snapshots != nil && is.Snapshots != nil && *was.Snapshots != *is.Snapshots {
			falls := snapshotHistory(was).Falls(snapshotHistory(is), "snapshots")
			if was.Snapshots.Quiesce && !is.Snapshots.Quiesce && !is.Snapshots.Memory {
				falls = append(falls, "its snapshots fall from quiesced to crash-consistent")
			}
			s.Weaken(api.RiskSnapshots, api.KindVM, &was.Meta, falls...)
		}
	}
}

func snapshotHistory(vm *api.VM) *strength.History {
	s := vm.Snapshots
	keep := api.Retention{Last: s.KeepLast, Hourly: s.KeepHourly, Daily: s.KeepDaily, Weekly: s.KeepWeekly, Monthly: s.KeepMonthly}
	var h strength.History
	h.Add(strength.CadenceOf(s), keep, 0)
	return &h
}
