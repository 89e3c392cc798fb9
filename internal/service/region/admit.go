package region

import (
	"github.com/debvisor/debvisor/api"
)

// NotTransitive refuses a user of a peer who wants to reach a third region.
func NotTransitive() error {
	return api.Errorf(api.CodeForbidden, "a region does not forward requests to its own peers").
		Do("pair the two regions directly: debvisor region invite")
}
