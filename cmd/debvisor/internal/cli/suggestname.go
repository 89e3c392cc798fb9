package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// suggestTimeout bounds the delay that a suggestion adds to an error.
const suggestTimeout = 2 * time.Second

// suggestName adds the nearest name to the error about a mistyped argument. It uses the caller's own list, so it reveals no hidden name.
// The server cannot do this: it must take as long for a hidden object as for a missing one.
func (a *app) suggestName(ctx context.Context, args []string, err error) error {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || e.Code != api.CodeNotFound || e.Field != "" {
		return err
	}
	kind, known := api.LookupKind(e.Kind)
	tenant, given := api.SplitKey(e.Key)
	if !known || !slices.ContainsFunc(args, func(arg string) bool { return arg == given || strings.HasSuffix(arg, "/"+given) }) {
		return err
	}
	names := a.visibleNames(ctx, kind, tenant)
	near := api.Nearest(given, names)
	if near == "" || near == given {
		return err
	}
	return fmt.Errorf("%w; did you mean %q?", err, near)
}

// visibleNames is empty if the list cannot be read.
func (a *app) visibleNames(ctx context.Context, kind api.Kind, tenant string) (names []string) {
	c, err := a.client()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, suggestTimeout)
	defer cancel()
	list, err := c.Objects(ctx, kind, client.ListOptions{Tenant: tenant})
	if err != nil {
		return nil
	}
	for _, row := range list.Items {
		var head api.Meta
		if json.Unmarshal(row, &head) == nil {
			names = append(names, head.Name)
		}
	}
	return names
}
