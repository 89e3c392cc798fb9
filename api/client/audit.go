package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/debvisor/debvisor/api"
)

// AuditSearch chooses records of the journal.
type AuditSearch struct {
	api.AuditQuery
	From  uint64 // records after this index
	Limit int    // of a page; 0: the server's default
	Since string // a time (RFC 3339), or a duration before now as "2h"; empty: from the oldest
	Name  string // of an object that was acted on, also a former or deleted one
}

// SearchAudit is a page of the records that were chosen, oldest first. It may
// be empty and have a Next: the index to go on from.
func (c *Client) SearchAudit(ctx context.Context, s AuditSearch) (*List[api.TaggedRecord], error) {
	q := url.Values{"from": {strconv.FormatUint(s.From, 10)}}
	if s.Limit > 0 {
		q.Set("limit", strconv.Itoa(s.Limit))
	}
	if s.Name != "" {
		q.Set("name", s.Name)
	}
	for name, value := range map[string]string{"since": s.Since, "actor": s.Actor, "verb": s.Verb, "kind": s.Kind, "object": s.Object, "outcome": s.Outcome, "request_id": s.RequestID, "control": s.Control} {
		if value != "" {
			q.Set(name, value)
		}
	}
	return read[List[api.TaggedRecord]](ctx, c, "/v1/audit", q)
}

// AuditRecords are the records of a request, given by its ID, or the record of
// an index.
func (c *Client) AuditRecords(ctx context.Context, id string) ([]api.TaggedRecord, error) {
	out, err := read[List[api.TaggedRecord]](ctx, c, "/v1/audit/records/"+url.PathEscape(id), nil)
	if err != nil {
		return nil, err
	}
	return out.Items, nil
}

// WhyDenied tells why a request was refused: one's own, or any for those who
// may read the journal.
func (c *Client) WhyDenied(ctx context.Context, requestID string) (*api.Denial, error) {
	return read[api.Denial](ctx, c, "/v1/why-denied/"+url.PathEscape(requestID), nil)
}

// ExportAudit writes the records after the index from and up to the index to (0:
// to the newest) as a file that anybody can verify. It blocks until all has
// arrived. A file without its last line is not whole; verifying finds that.
func (c *Client) ExportAudit(ctx context.Context, w io.Writer, from, to uint64) error {
	q := url.Values{}
	for name, value := range map[string]uint64{"from": from, "to": to} {
		if value > 0 {
			q.Set(name, strconv.FormatUint(value, 10))
		}
	}
	return c.stream(ctx, &call{method: http.MethodGet, path: "/v1/audit/export", query: q}, func(resp *http.Response) error {
		if _, err := io.Copy(w, resp.Body); err != nil {
			return fmt.Errorf("the export was interrupted: %w", err)
		}
		return nil
	})
}
