//go:build e2e && !race

package httpd_test

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/debvisor/debvisor/api/httpd"
)

// TestExactlyTheQuotaOfThousandsSucceeds: 5,000 creates come at the same moment, of which
// a quota allows a few.
func TestExactlyTheQuotaOfThousandsSucceeds(t *testing.T) {
	t.Parallel()
	const creates, bound = 5000, 37
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/shop", fmt.Sprintf(`{"quota":{"vms":%d}}`, bound))
	header := http.Header{"Authorization": {"Bearer " + httpd.FormatKey("root", secret)}, "Content-Type": {"application/json"}}
	var made atomic.Int64
	var group sync.WaitGroup
	together := make(chan struct{})
	for n := range creates {
		group.Go(func() {
			<-together
			switch r := s.stranger("POST", "/v1/vms?tenant=shop", vmBody(fmt.Sprintf("vm-%d", n)), header.Clone()); r.StatusCode {
			case 201:
				made.Add(1)
			case 429, 409, 403, 400, 507:
			default:
				t.Errorf("got %s", r.Status)
			}
		})
	}
	close(together)
	group.Wait()
	if made.Load() != bound {
		t.Errorf("%d were made, want %d", made.Load(), bound)
	}
}
