//go:build e2e

package fsm_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// TestRolesThatInheritEachOtherDenselyCostNoMore: the ways from one role to another
// are more than anybody could walk, the roles on them are few.
func TestRolesThatInheritEachOtherDenselyCostNoMore(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	began := time.Now()
	var names []string
	for i := range 60 {
		name := fmt.Sprintf("r%02d", i)
		role := api.Role{Meta: api.Meta{Name: name}, Inherits: names[max(0, len(names)-api.RoleInheritsMax):]}
		if out := put(c, fsm.Roles.Put, role); out.Err != nil {
			t.Fatal(out.Err)
		}
		names = append(names, name)
		if took := time.Since(began); took > 20*time.Second {
			t.Fatalf("%d roles took %v", i+1, took)
		}
	}
}
