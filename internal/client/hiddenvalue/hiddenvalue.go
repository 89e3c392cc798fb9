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
	var given api.ObjectList
	revisions := map[string]uint64{}
	for _, p := range pairs {
		stored, _ := json.Marshal(p.Stored) // objects always encode
		if confidential.Placeholder(kind.Name, stored) == "" {
			continue
		}
		declared, _ := json.Marshal(p.Declared)
		given.Items = append(given.Items, confidential.Fill(kind.Name, stored, declared))
		revisions[keyOf(kind, p.Stored)] = p.Stored.Head().Modified
	}
	if len(given.Items) == 0 {
		return nil, nil
	}
	compared, err := c.Compare(ctx, kind.Name, &given)
	if err != nil {
		return nil, fmt.Errorf("compare the confidential values of %s: %w", kind.Plural, err)
	}
	resolved := map[string]api.Object{}
	for _, raw := range compared.Items {
		o := kind.New()
		if err := json.Unmarshal(raw, o); err != nil {
			return nil, fmt.Errorf("decode %s: %w", kind.Name, err)
		}
		if key := keyOf(kind, o); revisions[key] == o.Head().Modified {
			resolved[key] = o
		}
	}
	return resolved, nil
}

func keyOf(kind api.Kind, o api.Object) string { return kind.Key(o.Head().Tenant, o.Head().Name) }
