package region

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// presentRegion says whether a region can be reached, and what it may do here.
func presentRegion(s *service.Story, name string) string {
	r := fsm.Regions.Get(s.View, name)
	if r.ClusterID == "" {
		return fmt.Sprintf("region %s is this cluster", name)
	}
	return fmt.Sprintf("region %s is a peer with the permissions %s; it is %s%s", name, cmp.Or(strings.Join(r.Allow, ", "), "none"), r.State,
		service.ReasonText(r.Reason))
}
