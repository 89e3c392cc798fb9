package image

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// planNotes notes the downloads from the catalog. Their revisions are dropped, because the import precedes the apply that pins them.
func planNotes(_ service.Caller, plan *service.Plan) error {
	for _, c := range plan.Changes {
		image := fsm.Images.Get(plan.After, c.Key)
		if c.Kind != api.KindImage || len(c.Before) > 0 || image == nil {
			continue
		}
		if e, ok := catalog.Of(image); ok {
			plan.Notes = append(plan.Notes, fmt.Sprintf("%s %s: %s would be downloaded from %s", api.KindImage, c.Key, e.Title, image.URL))
			delete(plan.Revisions, c.Kind+"/"+c.Key)
		}
	}
	noteUnbootable(plan)
	return nil
}
