package httpd_test

import (
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
)

func TestAPlanNamesItsSubjectsAndTheValuesThatAreChosenAgain(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	s.want(201, "PUT", "/v1/networks/lan", `{"driver":"nat","subnets":["10.9.0.0/24"]}`)
	var plan api.Plan
	s.want(200, "PUT", "/v1/vms/web?plan=true",
		with(`"disks":[{"name":"d","size_bytes":1073741824}],`+
			`"nics":[{"network":"lan"},{"network":"lan","addresses":["10.9.0.7"]}]`)).into(t, &plan)
	if !slices.Equal(plan.Subjects, []string{"vm/default/web"}) {
		t.Errorf("subjects: %v", plan.Subjects)
	}
	_, vm := service.Sides[api.VM](&plan.Changes[slices.IndexFunc(plan.Changes, func(c api.Change) bool { return c.Kind == api.KindVM })])
	if want := []string{vm.ID, vm.NICs[0].MAC, vm.NICs[0].Addresses[0], vm.NICs[1].MAC}; !slices.Equal(plan.Provisional, want) {
		t.Errorf("provisional: %v, want %v", plan.Provisional, want)
	}
}
