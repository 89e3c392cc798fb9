package dns

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Admit: map[string]service.Admit{
			api.KindDNSZone: admitZone, api.KindDNSRecord: admitRecord, api.KindTenant: admitGrants, api.KindConfig: admitKeyHolders,
		},
		PlanNotes: planNotes,
		Why: map[string]service.Why{
			api.KindDNSZone:   {Summary: zoneSummary, Change: zoneChange},
			api.KindDNSRecord: {Summary: recordSummary},
		},
		Parts:      map[string]service.Parts{api.KindDNSZone: {Log: logOfRecords}},
		Conditions: map[string]service.Judge{api.KindDNSZone: judgeZones},
		Routes:     append(zoneRoutes(), statusRoute()),
	}
}
