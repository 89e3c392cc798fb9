//go:build !race

// The race detector changes what is allocated, e.g. it drops items of a sync.Pool.

package httpd_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

type bodySchema struct {
	Ref        string                 `json:"$ref"`
	Properties map[string]*bodySchema `json:"properties"`
	Items      *bodySchema            `json:"items"`
	Values     json.RawMessage        `json:"additionalProperties"`
}

type bodyDocument struct {
	Components struct{ Schemas map[string]*bodySchema }
	Paths      map[string]map[string]struct {
		RequestBody *struct {
			Description string
			Content     map[string]struct{ Schema *bodySchema }
		}
	}
}

// gap is a body with a list or a map that is still to be filled.
type gap struct{ before, after string }

// gapsOf finds every list and map in a schema.
func (d *bodyDocument) gapsOf(s *bodySchema, at gap, depth int) (gaps []gap) {
	if s.Ref != "" {
		s = d.Components.Schemas[strings.TrimPrefix(s.Ref, "#/components/schemas/")]
	}
	switch {
	case depth == 6:
	case s.Items != nil:
		list := gap{at.before + "[", "]" + at.after}
		gaps = append(d.gapsOf(s.Items, list, depth+1), list)
	case strings.HasPrefix(string(s.Values), "{"):
		gaps = append(gaps, gap{at.before + "{", "}" + at.after})
	default:
		for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
			gaps = append(gaps, d.gapsOf(s.Properties[name], gap{at.before + `{"` + name + `":`, "}" + at.after}, depth+1)...)
		}
	}
	return gaps
}

// fill returns the body of that size with the most items.
func (g gap) fill(size int) string {
	if strings.HasSuffix(g.before, "[") {
		return g.before + strings.Repeat("0,", size/2) + "0" + g.after
	}
	body := []byte(g.before)
	for i := int64(0); len(body) < size; i++ {
		body = append(strconv.AppendInt(append(body, '"'), i, 36), `":0,`...)
	}
	return string(body) + `"-":0` + g.after
}

// TestNoListInABodyTakesMuchMemory fills each list and map of each route. It counts all that is allocated, which is more than is
// ever in use, and so runs alone.
func TestNoListInABodyTakesMuchMemory(t *testing.T) {
	const fixedBytes, factor = 32 << 20, 20 // the factor is for the revisions of an apply, a map that has no limit of its own
	s := newServer(t)
	s.patient()
	s.want(http.StatusCreated, "PUT", "/v1/vms/web", vmBody("web"))
	var d bodyDocument
	if err := json.Unmarshal(s.api.Document(), &d); err != nil {
		t.Fatal(err)
	}
	sent := 0
	for path, methods := range d.Paths {
		for method, operation := range methods {
			if operation.RequestBody == nil {
				continue
			}
			var limit int
			if _, err := fmt.Sscanf(operation.RequestBody.Description, "at most %d bytes", &limit); err != nil {
				continue // an upload
			}
			gaps := []gap{{`{"unknown":[`, "]}"}, {"{", "}"}}
			if content, ok := operation.RequestBody.Content["application/json"]; ok {
				gaps = append(gaps, d.gapsOf(content.Schema, gap{}, 0)...)
			}
			for _, g := range gaps {
				body := g.fill(min(limit*3/4, 4<<20))
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				a := s.call(strings.ToUpper(method), concrete(path), body)
				runtime.ReadMemStats(&after)
				sent++
				took := int(after.TotalAlloc - before.TotalAlloc)
				if took > fixedBytes+factor*len(body) || a.status == http.StatusTooManyRequests || a.status == http.StatusInternalServerError {
					t.Errorf("%s %s with %d KiB in %s: status %d, %d MiB", method, path, len(body)>>10, g.before, a.status, took>>20)
				}
			}
		}
	}
	if sent < 500 {
		t.Errorf("only %d requests were sent", sent)
	}
}

func TestAPlanStopsDecodingAfterItsLimit(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	const request = `{"method":"GET","path":"/v1/vms"}`
	requests := func(n int) string { return `{"requests":[` + request + strings.Repeat(","+request, n-1) + "]}" }
	allowed := s.want(http.StatusBadRequest, "POST", "/v1/plan", requests(api.PlanRequestsMax)).problem(t).Allowed
	if !strings.HasPrefix(allowed, "POST") {
		t.Errorf("the most requests that a plan may have were not looked at: %s", allowed)
	}
	p := s.want(http.StatusBadRequest, "POST", "/v1/plan", requests(api.PlanRequestsMax+1)).problem(t)
	if p.Field != "requests" || p.Allowed != fmt.Sprint("at most ", api.PlanRequestsMax) {
		t.Errorf("got %+v", p)
	}
}
