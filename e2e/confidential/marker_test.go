package confidential_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client/grpcpool"
	debvisorv1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

var markerPattern = regexp.MustCompile(`leak[-.](developer|operator|admin)[-.][a-z]+`)

// reader has a key, and may see the markers of some roles.
type reader struct {
	name, key string
	allowed   []string
}

// note returns the markers in a text, and fails the test for those that the reader may not see.
func (r reader) note(t *testing.T, source, text string) (found []string) {
	t.Helper()
	for _, at := range markerPattern.FindAllStringSubmatchIndex(text, -1) {
		marker := text[at[0]:at[1]]
		if !slices.Contains(r.allowed, text[at[2]:at[3]]) && !slices.Contains(found, marker) {
			t.Errorf("%s gets %s from %s: ...%s", r.name, marker, source, text[max(0, at[0]-100):at[1]])
		}
		found = append(found, marker)
	}
	return found
}

func TestMarkersReachOnlyThoseWhoMayChangeTheirObjects(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.use()
	s.do("tenant create rival")
	readers := []reader{
		{"admin", s.Key(), []string{"developer", "operator", "admin"}},
		{"operator", s.newKey("operator", "--role operator"), []string{"developer", "operator"}},
		{"developer", s.newKey("developer", "--role developer --tenant-only default"), []string{"developer"}},
		{"viewer", s.newKey("viewer", "--role viewer"), nil},
		{"auditor", s.newKey("auditor", "--role auditor"), nil},
		{"another tenant's admin", s.newKey("rival", "--role admin --tenant-only rival"), nil},
	}
	s.do("firewall create end-of-events")
	s.do("firewall create end-of-events --tenant rival")
	paths := s.readablePaths()
	for _, r := range readers {
		s.checkReader(t, r, paths)
	}

	outsider := reader{name: "whoever is given the file"}
	s.do("audit export --out %s", s.path("export"))
	outsider.note(t, "the audit export", s.read(s.path("export")))
	var report api.LedgerReport
	s.check(json.Unmarshal([]byte(s.do("audit verify -o json %s", s.path("export")).Stdout), &report))
	if report.Redacted == 0 || report.Redacted >= report.Records {
		t.Errorf("verify must count the redacted records: %+v", report)
	}
	harness.Until(t, time.Minute, "the stream has all records", func() (bool, string) {
		return strings.Contains(s.read(s.path("stream")), "end-of-events"), ""
	})
	outsider.note(t, "the audit stream", s.read(s.path("stream")))
	outsider.note(t, "the node's log", s.read(s.Nodes[0].LogFile()))
}

func (s *site) checkReader(t *testing.T, r reader, paths []string) {
	var found []string
	for _, path := range paths {
		a := s.send(r.key, http.MethodGet, path, nil)
		if a.status == http.StatusTooManyRequests {
			t.Errorf("%s was not read: %s", path, a.body)
		}
		found = append(found, r.note(t, path, a.body)...)
	}
	for source, text := range s.readOtherwise(r) {
		found = append(found, r.note(t, source, text)...)
	}
	for _, marker := range markerPattern.FindAllStringSubmatch(s.read(s.file)+" leak-developer-kernel leak-developer-image", -1) {
		if slices.Contains(r.allowed, marker[1]) && !slices.Contains(found, marker[0]) {
			t.Errorf("%s may change the object with %s, but does not get it", r.name, marker[0])
		}
	}
}

// readablePaths has every route with GET, for each object that it can name.
func (s *site) readablePaths() (paths []string) {
	var document struct {
		Paths map[string]struct {
			Get *struct {
				Responses map[string]struct{ Content map[string]any }
			}
		}
	}
	s.check(json.Unmarshal([]byte(s.send(s.Key(), http.MethodGet, "/v1/openapi.json", nil).want(http.StatusOK).body), &document))
	objects := map[string][]string{} // names by the plural of their kind
	var refs []string
	var index uint64
	for _, kind := range api.Kinds() {
		var page struct {
			Items []api.Meta
			Index uint64
		}
		s.check(json.Unmarshal([]byte(s.send(s.Key(), http.MethodGet, "/v1/"+kind.Plural, nil).want(http.StatusOK).body), &page))
		for _, item := range page.Items {
			objects[kind.Plural] = append(objects[kind.Plural], item.Name)
			refs = append(refs, kind.Name+"/"+item.Name)
		}
		index = page.Index
	}
	for _, ref := range append(refs, "vm/copy", "vm/direct") {
		paths = append(paths, "/v1/history/"+ref, "/v1/why/"+ref, "/v1/diff/"+ref+"?from=1")
	}
	for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
		get := document.Paths[path].Get
		if get == nil || strings.Contains(path, "{kind}") || strings.HasPrefix(path, "/v1/audit/") || strings.Contains(path, "profile") ||
			get.Responses["200"].Content["text/event-stream"] != nil {
			continue // these are read below, and a profile takes its time
		}
		if !strings.Contains(path, "{") {
			paths = append(paths, path, path+"?tenant=*")
		}
		plural, _, _ := strings.Cut(strings.TrimPrefix(path, "/v1/"), "/")
		for _, name := range objects[plural] {
			if named := strings.Replace(path, "{name}", name, 1); named != path && !strings.Contains(named, "{") {
				paths = append(paths, named)
			}
		}
	}
	return append(paths, "/v1/audit?limit=1000", "/v1/audit?summary=true", "/v1/audit?name=db", "/v1/audit/export",
		fmt.Sprintf("/v1/vms?at=%d", index), fmt.Sprintf("/v1/vms/db?at=%d", index), "/v1/vms?stale=true")
}

// readOtherwise returns, by their sources, the events, the answers of gRPC, and those to plans and other requests with a body.
func (s *site) readOtherwise(r reader) map[string]string {
	texts := map[string]string{}
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	events := s.open(ctx, r.key, http.MethodGet, "/v1/events?index=1", nil)
	lines := bufio.NewScanner(events.Body)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() && !strings.Contains(lines.Text(), "end-of-events") {
		texts["events"] += lines.Text()
	}
	s.check(lines.Err())
	s.check(events.Body.Close())

	pool, err := grpcpool.New(grpcpool.Config{Addresses: s.Addresses(), CAFile: s.CAFile(), Key: r.key})
	s.check(err)
	defer func() { _ = pool.Close() }()
	vms, err := debvisorv1.NewVMServiceClient(pool).ListVMs(ctx, &debvisorv1.ListVMsRequest{})
	if r.name == "viewer" && (err != nil || !strings.Contains(vms.String(), "(not shown)")) {
		s.t.Errorf("gRPC must show a viewer that the values are set: %v, %v", vms, err)
	}
	texts["gRPC"] = vms.String()

	type object = map[string]any
	for call, body := range map[string]any{
		"PATCH /v1/vms/db?plan=true":                 object{"cpus": 2},
		"PATCH /v1/jobs/host?plan=true":              object{"disabled": true},
		"PATCH /v1/host_configs/motd?plan=true":      object{"packages": []string{"tmux"}},
		"POST /v1/vms/db/stop?plan=true":             object{},
		"POST /v1/vms/db/start":                      object{},
		"POST /v1/vms/db/clone?plan=true":            object{"name": "clone"},
		"POST /v1/vms/db/rename?plan=true":           object{"to": "renamed"},
		"POST /v1/backups/nightly/restore?plan=true": object{"name": "restored"},
		"POST /v1/revert/vm/direct?plan=true":        object{"to": 1},
		"POST /v1/jobs/host/execute?plan=true":       object{},
		"POST /v1/compare/vm":                        object{"items": []object{{"tenant": "default", "name": "db"}}},
	} {
		method, path, _ := strings.Cut(call, " ")
		texts[call] = s.send(r.key, method, path, body).body
	}
	for _, command := range []string{"diagnose vm/db -o json", "diagnose job/webhook -o json", "vm show db -o hcl", "health --all -o json"} {
		texts[command] = s.as(r.key, "%s", command).String()
	}
	return texts
}
