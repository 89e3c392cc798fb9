// Package ceph asks Ceph about its health, and whether the daemons of this host may stop. It changes nothing.
package ceph

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
)

// detailsLengthMax leaves room for the rest of a condition's reason.
const detailsLengthMax = 600

// Host is the machine from which Ceph is asked.
type Host struct {
	// Run runs the program ceph as the user of a pool. A denied command is api.CodeForbidden, and a refusal api.CodeConflict.
	Run       func(ctx context.Context, pool *api.Pool, args ...string) ([]byte, error)
	Addresses func() ([]net.Addr, error) // as net.InterfaceAddrs
	Root      fs.FS
}

func (h Host) read(ctx context.Context, pool *api.Pool, into any, args ...string) error {
	out, err := h.Run(ctx, pool, append(args, "--format", "json")...)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(out, into); err != nil {
		return fmt.Errorf("parse the output of ceph %s: %w", strings.Join(args, " "), err)
	}
	return nil
}

// Health returns Ceph's own verdict, with its reasons. Like that verdict, it omits the checks that are muted.
func (h Host) Health(ctx context.Context, pool *api.Pool) service.CephReport {
	var health struct {
		Status string
		Checks map[string]struct {
			Muted   bool
			Summary struct{ Message string }
		}
	}
	if err := h.read(ctx, pool, &health, "health"); err != nil {
		return service.CephReport{Details: describe(err)}
	}
	var messages []string
	for _, name := range slices.Sorted(maps.Keys(health.Checks)) {
		if check := health.Checks[name]; !check.Muted {
			messages = append(messages, check.Summary.Message)
		}
	}
	return service.CephReport{Status: api.CleanText(health.Status, api.NameLengthMax),
		Details: api.CleanText(strings.Join(messages, "; "), detailsLengthMax)}
}

func describe(err error) string {
	text := err.Error()
	if known := api.AsError(err); known.Code != api.CodeInternal {
		text = strings.TrimSuffix(known.Message+"; "+known.Next, "; ")
	}
	return api.CleanText(text, detailsLengthMax)
}
