package panel_test

import (
	"bytes"
	"compress/gzip"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/api/panel"
)

func packed(t *testing.T, text string) *fstest.MapFile {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write([]byte(text)); err != nil || w.Close() != nil {
		t.Fatal("gzip failed")
	}
	return &fstest.MapFile{Data: b.Bytes()}
}

func opened(t *testing.T) *panel.Panel {
	t.Helper()
	p, err := panel.Open(fstest.MapFS{"README": {Data: []byte("not served")}, "index.html.gz": packed(t, "<title>page</title>"),
		"assets/main-1a2b.js.gz": packed(t, "run()"), "icon.svg.gz": packed(t, "<svg/>")})
	if err != nil || p == nil {
		t.Fatalf("open: %v, %v", p, err)
	}
	return p
}

func get(p http.Handler, method, path string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, nil)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	p.ServeHTTP(w, r)
	return w
}

func TestPathsThatNameNoFileArePages(t *testing.T) {
	t.Parallel()
	p := opened(t)
	for _, tt := range []struct {
		path, body, kind, cache string
		status                  int
	}{
		{"/", "<title>page</title>", "text/html; charset=utf-8", "no-cache", 200},
		{"/vms/default/web", "<title>page</title>", "text/html; charset=utf-8", "no-cache", 200},
		{"/README", "<title>page</title>", "text/html; charset=utf-8", "no-cache", 200},
		{"/assets/main-1a2b.js", "run()", "text/javascript; charset=utf-8", "public, max-age=31536000, immutable", 200},
		{"/icon.svg", "<svg/>", "image/svg+xml", "no-cache", 200},
		{"/assets/main-of-yesterday.js", "file not found in this version of the panel\n", "text/plain; charset=utf-8", "no-store", 404},
	} {
		got := get(p, "GET", tt.path)
		if got.Code != tt.status || got.Body.String() != tt.body || got.Header().Get("Content-Type") != tt.kind || got.Header().Get("Cache-Control") != tt.cache {
			t.Errorf("%s: got %d %q %v, want %+v", tt.path, got.Code, got.Body, got.Header(), tt)
		}
	}
}

func TestFilesGoOutAsTheClientTakesThem(t *testing.T) {
	t.Parallel()
	p := opened(t)
	for accept, want := range map[string]string{"gzip, deflate, br": "gzip", "br;q=1, GZIP;q=0.5": "gzip", "": "", "br": "", "gzip;q=0": "", "gzip; q=0.0": ""} {
		got := get(p, "GET", "/", "Accept-Encoding", accept)
		if got.Header().Get("Content-Encoding") != want || (got.Body.String() == "<title>page</title>") != (want == "") {
			t.Errorf("Accept-Encoding %q: got %q", accept, got.Header().Get("Content-Encoding"))
		}
	}
	first := get(p, "GET", "/")
	if again := get(p, "GET", "/", "If-None-Match", first.Header().Get("ETag")); again.Code != http.StatusNotModified || again.Body.Len() > 0 {
		t.Errorf("a page that the browser has: got %d with %d bytes", again.Code, again.Body.Len())
	}
	if head := get(p, "HEAD", "/"); head.Code != 200 || head.Body.Len() > 0 {
		t.Errorf("HEAD: got %d with %d bytes", head.Code, head.Body.Len())
	}
}

func TestPagesRunNothingButTheirOwnFiles(t *testing.T) {
	t.Parallel()
	h := get(opened(t), "GET", "/vms").Header()
	policy := h.Get("Content-Security-Policy")
	for _, part := range []string{"default-src 'none'", "script-src 'self'", "style-src 'self'", "frame-ancestors 'none'", "base-uri 'none'", "require-trusted-types-for 'script'"} {
		if !strings.Contains(policy+";", part+";") {
			t.Errorf("the policy lacks %q: %s", part, policy)
		}
	}
	if strings.Contains(policy, "unsafe") || h.Get("X-Content-Type-Options") != "nosniff" || h.Get("Referrer-Policy") != "no-referrer" {
		t.Errorf("headers: %v", h)
	}
}

// TestPagesMayReachOtherNodes, where they go on when their own is gone, and
// nobody else.
func TestPagesMayReachOtherNodes(t *testing.T) {
	t.Parallel()
	p := opened(t)
	for want, nodes := range map[string]func() []string{
		"connect-src 'self'; form-action 'none'":                                            nil,
		"connect-src 'self' https://a:7443 https://b; form-action https://a:7443 https://b": func() []string { return []string{"https://a:7443", "https://[::1]:7443", "https://b"} },
	} {
		p.Nodes = nodes
		if policy := get(p, "GET", "/").Header().Get("Content-Security-Policy"); !strings.HasSuffix(policy, "; "+want) {
			t.Errorf("got %q, want it to end with %q", policy, want)
		}
	}
}

// TestOnlyPagesAskForTheNodes: files of a page are many, and run nothing by
// themselves.
func TestOnlyPagesAskForTheNodes(t *testing.T) {
	t.Parallel()
	p, asked := opened(t), 0
	p.Nodes = func() []string { asked++; return nil }
	for path, want := range map[string]int{"/assets/main-1a2b.js": 0, "/icon.svg": 0, "/": 1, "/index.html": 1, "/vms": 1} {
		asked = 0
		if policy := get(p, "GET", path).Header().Get("Content-Security-Policy"); asked != want || !strings.Contains(policy, "default-src 'none'") || !strings.Contains(policy, "frame-ancestors 'none'") {
			t.Errorf("%s: the nodes were asked for %d times, want %d; the policy is %q", path, asked, want, policy)
		}
	}
}

// TestTextNeverBecomesMarkup reads the sources: what users wrote reaches a page
// through templates, which escape it, and in no other way.
func TestTextNeverBecomesMarkup(t *testing.T) {
	t.Parallel()
	read := 0
	err := fs.WalkDir(os.DirFS("web/src"), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		source, err := os.ReadFile("web/src/" + path)
		if err != nil {
			return err
		}
		read++
		for _, way := range []string{"{@html", "innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "srcdoc", "createContextualFragment"} {
			if strings.Contains(string(source), way) {
				t.Errorf("web/src/%s has %s: text of users could run there", path, way)
			}
		}
		return nil
	})
	if err != nil || read < 50 {
		t.Errorf("%d sources were read: %v", read, err)
	}
}

func TestPanelIsOnlyRead(t *testing.T) {
	t.Parallel()
	if got := get(opened(t), "POST", "/"); got.Code != http.StatusMethodNotAllowed || got.Header().Get("Allow") != "GET, HEAD" {
		t.Errorf("POST: got %d %v", got.Code, got.Header())
	}
}

// Strangers get few requests answered at a time, and people wait for every byte.
func TestFirstLoadIsSmallAndInFewFiles(t *testing.T) {
	t.Parallel()
	const bytesMax, filesMax = 120 << 10, 6
	p, err := panel.New()
	if err != nil {
		t.Fatal(err)
	}
	if p == nil {
		t.Skip("requires the panel: make build")
	}
	page := get(p, "GET", "/")
	total, files := 0, regexp.MustCompile(`"(/assets/[^"]+)"`).FindAllStringSubmatch(page.Body.String(), -1)
	for _, file := range files {
		got := get(p, "GET", file[1], "Accept-Encoding", "gzip")
		if got.Code != http.StatusOK {
			t.Errorf("%s: status %d", file[1], got.Code)
		}
		total += got.Body.Len()
	}
	t.Logf("%d files, %d bytes compressed", len(files), total)
	if len(files) == 0 || len(files) > filesMax || total > bytesMax {
		t.Errorf("the first load takes %d files with %d bytes, want 1 to %d files with at most %d", len(files), total, filesMax, bytesMax)
	}
}

func TestBinaryWithoutPanelHasNone(t *testing.T) {
	t.Parallel()
	if p, err := panel.Open(fstest.MapFS{"README": {Data: []byte("x")}}); p != nil || err != nil {
		t.Errorf("got %v, %v", p, err)
	}
	if _, err := panel.New(); err != nil {
		t.Errorf("the panel of this binary: %v", err)
	}
}
