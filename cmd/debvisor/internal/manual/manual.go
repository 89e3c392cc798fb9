// Package manual serves the static site that make manual builds. The Debian package installs the site as files. It is not
// embedded, so that builds and tests do not need the site's generator.
package manual

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path"
	"strings"
	"time"
)

const (
	// DefaultDir is where the Debian package installs the site.
	DefaultDir = "/usr/share/debvisor/manual"
	// DirEnv names the environment variable that selects another directory.
	DirEnv = "DEBVISOR_MANUAL_DIR"

	prefix     = "/manual/"
	contents   = "contents.json" // the list of pages, which marks a directory as a complete site
	searchPage = "search.html"
	typeHTML   = "text/html; charset=utf-8"
)

// The site shares the panel's origin, so only its search page may run scripts. The search is WebAssembly.
const (
	basePolicy = "default-src 'none'; base-uri 'none'; frame-ancestors 'none'; form-action 'self'; " +
		"require-trusted-types-for 'script'; trusted-types 'none'; "
	pagePolicy    = basePolicy + "style-src 'self'; img-src 'self'"
	searchPolicy  = pagePolicy + "; script-src 'self' 'wasm-unsafe-eval'; connect-src 'self'"
	diagramPolicy = basePolicy + "style-src 'unsafe-inline'; sandbox"
)

// contentTypes lists the files that are served, by extension.
var contentTypes = map[string]string{
	".html": typeHTML, ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".json": "application/json",
	".png": "image/png", ".svg": "image/svg+xml",
	".pagefind": "application/octet-stream", ".pf_meta": "application/octet-stream",
	".pf_index": "application/octet-stream", ".pf_fragment": "application/octet-stream",
}

const notInstalled = `<!doctype html><html lang="en"><meta name="viewport" content="width=device-width"><title>debvisor manual</title>
<h1>The manual is not installed on this node</h1>
<p>Read it in the directory <code>docs</code> of the source code, starting with
<a href="https://github.com/debvisor/debvisor/blob/main/docs/README.md">README.md</a>.</p>
<p>To serve it here, install the Debian package, or unpack <code>debvisor-manual_VERSION.tar.gz</code> from a release:</p>
<pre>sudo mkdir -p /usr/share/debvisor
sudo tar -xf debvisor-manual_VERSION.tar.gz -C /usr/share/debvisor</pre>
<p>The environment variable <code>` + DirEnv + `</code> selects another directory, e.g. the one that <code>make manual</code> builds.</p>
`

const notFound = `<!doctype html><html lang="en"><meta name="viewport" content="width=device-width"><title>debvisor manual</title>
<h1>Page not found</h1>
<p>This version of the manual has no such page. Start at the <a href="` + prefix + `">index</a>.</p>
`

// Site serves a directory below /manual/, without authentication. It opens the directory for each request, so a site that is installed or
// upgraded later needs no restart.
type Site struct {
	Dir string // empty: DefaultDir
}

// ServeHTTP implements http.Handler.
func (s Site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", pagePolicy)
	h.Set("Cache-Control", "no-cache")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		h.Set("Allow", "GET, HEAD")
		http.Error(w, "the manual supports only GET and HEAD; the API is at /v1", http.StatusMethodNotAllowed)
		return
	}
	name, below := strings.CutPrefix(r.URL.Path, prefix)
	if !below {
		http.Redirect(w, r, prefix, http.StatusFound) // the site's links are relative
		return
	}
	if name == "" || strings.HasSuffix(name, "/") {
		name += "index.html"
	}
	root, err := os.OpenRoot(cmp.Or(s.Dir, DefaultDir))
	if err != nil {
		serveMissing(w, name)
		return
	}
	defer func() { _ = root.Close() }()
	if _, err := root.Stat(contents); err != nil {
		serveMissing(w, name)
		return
	}
	serveFile(w, r, root, name)
}

// serveMissing answers for a node without the site. The panel reads an empty list of pages, and then shows no links.
func serveMissing(w http.ResponseWriter, name string) {
	if name == contents {
		answer(w, http.StatusOK, "application/json", "[]")
		return
	}
	answer(w, http.StatusNotFound, typeHTML, notInstalled)
}

func serveFile(w http.ResponseWriter, r *http.Request, root *os.Root, name string) {
	contentType := contentTypes[path.Ext(name)]
	info, err := fs.Stat(root.FS(), name)
	if err != nil || contentType == "" || !info.Mode().IsRegular() {
		answer(w, http.StatusNotFound, typeHTML, notFound)
		return
	}
	file, err := root.Open(name)
	if err != nil {
		http.Error(w, "cannot read this file of the manual", http.StatusInternalServerError)
		return
	}
	defer func() { _ = file.Close() }()
	h := w.Header()
	if name == searchPage {
		h.Set("Content-Security-Policy", searchPolicy)
	} else if path.Ext(name) == ".svg" {
		h.Set("Content-Security-Policy", diagramPolicy)
	}
	h.Set("Content-Type", contentType)
	// Last-Modified would keep a newer page in the browser's cache after a downgrade.
	h.Set("ETag", fmt.Sprintf(`"%x-%x"`, info.ModTime().UnixNano(), info.Size()))
	http.ServeContent(w, r, name, time.Time{}, file)
}

func answer(w http.ResponseWriter, status int, contentType, body string) {
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	_, _ = io.WriteString(w, body)
}
