package service

import (
	"bytes"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// findProvisional lists the IDs, MACs and addresses of new VMs that come neither from the request nor from the trash. They are derived
// from the log index, which differs in the real run.
func (plan *Plan) findProvisional() (values []string) {
	for i := range plan.Changes {
		if c := &plan.Changes[i]; c.Kind == api.KindVM && len(c.Before) == 0 {
			_, vm := Sides[api.VM](c)
			values = append(values, vm.ID)
			for _, nic := range vm.NICs {
				values = append(append(values, nic.MAC), nic.Addresses...)
			}
		}
	}
	if len(values) == 0 {
		return nil
	}
	given := map[string]bool{"": true}
	addStrings := func(document []byte) {
		for text := range bytes.SplitSeq(document, []byte(`"`)) {
			given[string(text)] = true
		}
	}
	for _, o := range plan.Operations {
		addStrings(o.Body)
	}
	for _, c := range plan.Changes {
		addStrings(c.Before)
	}
	return slices.DeleteFunc(values, func(value string) bool { return given[value] })
}
