package region

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// NotTransitive refuses a user of a peer who wants to reach a third region.
func NotTransitive() error {
	return api.Errorf(api.CodeForbidden, "a region does not forward requests to its own peers").
		Do("pair the two regions directly[[: %s]]", cmdline.New("region invite"))
}
