package manual_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/manual"
)

func install(t *testing.T, dir string) manual.Site {
	t.Helper()
	files := fstest.MapFS{}
	for _, name := range []string{"contents.json", "index.html", "search.html", "guide/vms.html", "adr/index.html", "a.svg", "notes.txt"} {
		files[name] = &fstest.MapFile{Data: []byte("content of " + name)}
	}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return manual.Site{Dir: dir}
}

func get(site manual.Site, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	site.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w
}

func TestOnlyTheFilesOfTheSiteAreServed(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	site := install(t, filepath.Join(parent, "site"))
	install(t, filepath.Join(parent, "other"))
	if err := os.Symlink("../other/index.html", filepath.Join(site.Dir, "link.html")); err != nil {
		t.Fatal(err)
	}
	for path, file := range map[string]string{"": "index.html", "adr/": "adr/index.html", "guide/vms.html": "guide/vms.html"} {
		if got := get(site, "/manual/"+path); got.Code != http.StatusOK || got.Body.String() != "content of "+file {
			t.Errorf("%q: got %d %q, want %s", path, got.Code, got.Body, file)
		}
	}
	for _, path := range []string{"guide", "guide/", "missing.html", "notes.txt", "link.html", "../other/index.html", "/index.html"} {
		if got := get(site, "/manual/"+path); got.Code != http.StatusNotFound {
			t.Errorf("%q: got %d %q, want 404", path, got.Code, got.Body)
		}
	}
	if got := get(site, "/manual"); got.Code != http.StatusFound || got.Header().Get("Location") != "/manual/" {
		t.Errorf("without the slash: got %d %v", got.Code, got.Header())
	}
	w := httptest.NewRecorder()
	site.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/manual/", nil))
	if w.Code != http.StatusMethodNotAllowed {
		t.Errorf("POST: got %d", w.Code)
	}
}

func TestOnlyTheSearchPageMayRunScripts(t *testing.T) {
	t.Parallel()
	site := install(t, t.TempDir())
	for path, scripts := range map[string]bool{"": false, "guide/vms.html": false, "a.svg": false, "missing": false, "search.html": true} {
		policy := get(site, "/manual/"+path).Header().Get("Content-Security-Policy")
		if !strings.HasPrefix(policy, "default-src 'none';") || strings.Contains(policy, "script-src") != scripts {
			t.Errorf("%q has the policy %q; scripts allowed: want %v", path, policy, scripts)
		}
	}
}

func TestBrowsersKeepAPageUntilItChanges(t *testing.T) {
	t.Parallel()
	site := install(t, t.TempDir())
	again := httptest.NewRequest(http.MethodGet, "/manual/", nil)
	again.Header.Set("If-None-Match", get(site, "/manual/").Header().Get("ETag"))
	for _, want := range []int{http.StatusNotModified, http.StatusOK} {
		w := httptest.NewRecorder()
		site.ServeHTTP(w, again)
		if w.Code != want {
			t.Errorf("got %d, want %d", w.Code, want)
		}
		if err := os.WriteFile(filepath.Join(site.Dir, "index.html"), []byte("upgraded"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestANodeWithoutTheSiteSaysWhereItIsUntilItIsInstalled(t *testing.T) {
	t.Parallel()
	empty := t.TempDir()
	for _, dir := range []string{empty, filepath.Join(empty, "missing")} {
		site := manual.Site{Dir: dir}
		if got := get(site, "/manual/contents.json"); got.Code != http.StatusOK || got.Body.String() != "[]" {
			t.Errorf("the list of pages: got %d %q, want an empty one", got.Code, got.Body)
		}
		if got := get(site, "/manual/"); got.Code != http.StatusNotFound || !strings.Contains(got.Body.String(), "docs/README.md") {
			t.Errorf("the index: got %d %q", got.Code, got.Body)
		}
		install(t, dir)
		if got := get(site, "/manual/"); got.Code != http.StatusOK {
			t.Errorf("after the installation: got %d", got.Code)
		}
	}
}
