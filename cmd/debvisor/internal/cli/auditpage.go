package cli

import (
	"context"
	"fmt"
	"strconv"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const (
	recordsDefault = 50   // that audit list and history show
	recordsPageMax = 1000 // that a node returns at a time
)

// auditPages calls take with each page of a search until it returns false. It returns the index up to
// which the journal was searched.
func auditPages(ctx context.Context, c *client.Client, s client.AuditSearch, take func([]api.TaggedRecord) bool) (uint64, error) {
	for {
		page, err := c.SearchAudit(ctx, s)
		if err != nil {
			return 0, err
		}
		more := take(page.Items)
		if page.Next == "" {
			return page.Index, nil
		}
		if s.From, err = strconv.ParseUint(page.Next, 10, 64); err != nil {
			return 0, fmt.Errorf("invalid next page %q in the response", page.Next)
		}
		if !more {
			return s.From, nil
		}
	}
}

// firstAudit returns the oldest n records of a search, and whether there are more.
func firstAudit(ctx context.Context, c *client.Client, s client.AuditSearch, n int) (all []api.TaggedRecord, more bool, err error) {
	s.Limit = min(n, recordsPageMax-1) + 1
	_, err = auditPages(ctx, c, s, func(page []api.TaggedRecord) bool {
		all = append(all, page...)
		return len(all) <= n
	})
	return all[:min(n, len(all))], len(all) > n, err
}

// lastAudit returns the newest n records of a search, oldest first, and the index at which it ended. Nodes
// read the journal forwards only, so it searches ever longer stretches at the end.
func lastAudit(ctx context.Context, c *client.Client, s client.AuditSearch, n int) (last []api.TaggedRecord, end uint64, err error) {
	head, err := c.SearchAudit(ctx, client.AuditSearch{Limit: 1})
	if err != nil {
		return nil, 0, err
	}
	oldest := s.From
	if len(head.Items) > 0 {
		oldest = max(oldest, head.Items[0].Index)
	}
	s.Limit = recordsPageMax
	for span := uint64(recordsPageMax); ; span *= 4 {
		stretch, whole := s, head.Index <= oldest+span
		if !whole {
			stretch.From = head.Index - span
		}
		last = nil
		end, err = auditPages(ctx, c, stretch, func(page []api.TaggedRecord) bool {
			last = append(last, page...)
			last = last[max(0, len(last)-n):]
			return true
		})
		if err != nil || whole || len(last) == n {
			return last, end, err
		}
	}
}
