// Package hiddenvalue lets a client that may only read compare its files with objects whose confidential values it does not get.
package hiddenvalue

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/lib/confidential"
)

// requestBytes is the size at which a request is full. With one more object, it is still within the route's limit.
const requestBytes = 1 << 20

// In reports whether the cluster has hidden values of an object.
func In(kind string, o api.Object) bool {
	row, _ := json.Marshal(o) // objects always encode
	return confidential.Placeholder(kind, row) != ""
}

// Pair is an object as a file declares it, and as it was read from the cluster.
type Pair struct{ Declared, Stored api.Object }

// Resolve returns the stored objects by their keys, with the hidden values that equal the declared ones. It omits the objects
// without placeholders, and sends no request if there are none.
func Resolve(ctx context.Context, c *client.Client, kind api.Kind, pairs ...Pair) (map[string]api.Object, error) {
	if !confidential.Declared(kind.Name) {
		return nil, nil
	}
	var requests []api.ObjectList
	bytes := 0
	revisions := map[string]uint64{}
	for _, p := range pairs {
		stored, _ := json.Marshal(p.Stored) // objects always encode
		if confidential.Placeholder(kind.Name, stored) == "" {
			continue
		}
		if len(requests) == 0 || bytes > requestBytes {
			requests, bytes = append(requests, api.ObjectList{}), 0
		}
		declared, _ := json.Marshal(p.Declared)
		item, last := confidential.Fill(kind.Name, stored, declared), &requests[len(requests)-1]
		last.Items = append(last.Items, item)
		bytes += len(item)
		revisions[keyOf(kind, p.Stored)] = p.Stored.Head().Modified
	}
	resolved := map[string]api.Object{}
	for _, request := range requests {
		compared, err := c.Compare(ctx, kind.Name, &request)
		if err != nil {
			return nil, fmt.Errorf("compare the confidential values of %s: %w", kind.Plural, err)
		}
		for _, raw := range compared.Items {
			o := kind.New()
			if err := json.Unmarshal(raw, o); err != nil {
				return nil, fmt.Errorf("decode %s: %w", kind.Name, err)
			}
			if key := keyOf(kind, o); revisions[key] == o.Head().Modified {
				resolved[key] = o
			}
		}
	}
	return resolved, nil
}

func keyOf(kind api.Kind, o api.Object) string { return kind.Key(o.Head().Tenant, o.Head().Name) }
