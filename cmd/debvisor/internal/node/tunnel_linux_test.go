package node

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// TestEveryTunnelSaysWhomItServes: what only a user may have of a VM is an errand, under the
// right that the API asks for.
func TestEveryTunnelSaysWhomItServes(t *testing.T) {
	t.Parallel()
	errands := []string{tunnelConsole, tunnelScreen, tunnelLog, tunnelGuest}
	for name, service := range (&node{}).tunnelServices() {
		if service.whom == nil || service.serve == nil {
			t.Errorf("service %s: got %+v", name, service)
			continue
		}
		errand, err := service.whom(json.RawMessage(`{"vm":"v1"}`))
		if err != nil || (errand != nil) != slices.Contains(errands, name) || errand != nil && errand.VM != "v1" {
			t.Errorf("service %s: got the errand %+v, %v", name, errand, err)
		}
		if _, err := service.whom(json.RawMessage(`{}`)); errand != nil && api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("service %s of no VM: got %v", name, err)
		}
	}
}
