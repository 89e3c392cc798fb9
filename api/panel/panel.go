// Package panel serves the web panel: the files that `make build` makes of the
// sources in web. It knows nothing of the cluster; the panel in the browser uses
// the public HTTP API like any other client.
package panel

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
)

//go:embed all:dist
var built embed.FS

const (
	index        = "index.html"
	assets       = "assets/" // names in it carry a hash of their content
	compressed   = ".gz"
	unpackedMax  = 16 << 20 // bytes of one file
	cacheForEver = "public, max-age=31536000, immutable"
	cacheAsk     = "no-cache"
	// policy lets the page load its own files and nothing else, run no script and
	// take no style that stands in markup, and make markup of text only where the
	// frameworks do, which have named themselves. It may ask the other nodes whether
	// they are there, and send the browser to them.
	policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob: data:; font-src 'self'; manifest-src 'self'; " +
		"base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types svelte-trusted-html; "
	nodesMax = 64 // that the policy names
	// filePolicy is for all that is no page: a picture that is opened by itself runs
	// nothing, either.
	filePolicy = "default-src 'none'; style-src 'self'; frame-ancestors 'none'"
)

// file is one file of the panel, as the binary holds it.
type file struct {
	dist  fs.FS  // read for each request: a copy would be private memory of every node
	name  string // in dist, of the gzip file
	tag   string // ETag
	cache string
}

// Panel is the built panel as a handler.
type Panel struct {
	// Nodes are the origins of the cluster's nodes, among which a page goes on when
	// its own is gone; nil: there are no others.
	Nodes func() []string

	files map[string]*file
}

// policy is what browsers let the pages do.
func (p *Panel) policy() string {
	var nodes []string
	if p.Nodes != nil {
		nodes = slices.DeleteFunc(p.Nodes(), func(origin string) bool { return strings.Contains(origin, "[") }) // policies know no IPv6 (CSP3, 2.3.1)
	}
	others := strings.Join(nodes[:min(len(nodes), nodesMax)], " ")
	if others == "" {
		return policy + "connect-src 'self'; form-action 'none'"
	}
	return policy + "connect-src 'self' " + others + "; form-action " + others
}

// New is the panel that this binary was built with; nil when it was built
// without one.
func New() (*Panel, error) {
	dist, err := fs.Sub(built, "dist")
	if err != nil {
		return nil, fmt.Errorf("open the panel: %w", err)
	}
	return Open(dist)
}

// Built reports whether this binary has a panel, without reading it.
func Built() bool {
	_, err := fs.Stat(built, "dist/"+index+compressed)
	return err == nil
}

// Open reads a built panel, whose files must not change afterwards; nil when there is no page in it.
func Open(dist fs.FS) (*Panel, error) {
	p := &Panel{files: map[string]*file{}}
	err := fs.WalkDir(dist, ".", func(name string, entry fs.DirEntry, err error) error {
		plain, packed := strings.CutSuffix(name, compressed)
		if err != nil || entry.IsDir() || !packed {
			return err
		}
		content, err := fs.ReadFile(dist, name)
		if err != nil {
			return err
		}
		sum := sha256.Sum256(content)
		f := &file{dist: dist, name: name, tag: `"` + hex.EncodeToString(sum[:16]) + `"`, cache: cacheAsk}
		if strings.HasPrefix(plain, assets) {
			f.cache = cacheForEver
		}
		p.files["/"+plain] = f
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the panel: %w", err)
	}
	if p.files["/"+index] == nil {
		return nil, nil //nolint:nilnil // there is none, which is no error
	}
	return p, nil
}

// ServeHTTP implements http.Handler. Paths that name no file are pages, which
// the panel in the browser tells apart.
func (p *Panel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", filePolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Permissions-Policy", "camera=(), geolocation=(), microphone=(), payment=(), usb=()")
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		h.Set("Allow", "GET, HEAD")
		http.Error(w, "the panel supports only GET and HEAD; the API is at /v1", http.StatusMethodNotAllowed)
		return
	}
	f := p.files[r.URL.Path]
	if f == nil && strings.HasPrefix(r.URL.Path, "/"+assets) {
		h.Set("Cache-Control", "no-store") // a node with another version may have it
		http.Error(w, "file not found in this version of the panel", http.StatusNotFound)
		return
	}
	if page := p.files["/"+index]; f == nil || f == page {
		f = page
		h.Set("Content-Security-Policy", p.policy())
	}
	f.serve(w, r)
}

func (f *file) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Cache-Control", f.cache)
	h.Set("ETag", f.tag)
	h.Set("Vary", "Accept-Encoding")
	if strings.Contains(r.Header.Get("If-None-Match"), f.tag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	content, err := fs.ReadFile(f.dist, f.name)
	if err == nil && !takesGzip(r) {
		content, err = unpack(content)
	}
	if err != nil {
		http.Error(w, "cannot read this panel file", http.StatusInternalServerError)
		return
	}
	if takesGzip(r) {
		h.Set("Content-Encoding", "gzip")
	}
	h.Set("Content-Type", mime.TypeByExtension(path.Ext(strings.TrimSuffix(f.name, compressed))))
	h.Set("Content-Length", strconv.Itoa(len(content)))
	if r.Method == http.MethodGet {
		_, _ = w.Write(content)
	}
}

// takesGzip reports whether the client takes gzip (RFC 9110, 12.5.3).
func takesGzip(r *http.Request) bool {
	for part := range strings.SplitSeq(strings.Join(r.Header.Values("Accept-Encoding"), ","), ",") {
		name, parameters, _ := strings.Cut(strings.TrimSpace(part), ";")
		if strings.EqualFold(strings.TrimSpace(name), "gzip") {
			weight, given := strings.CutPrefix(strings.ReplaceAll(parameters, " ", ""), "q=")
			return !given || strings.Trim(weight, "0.") != ""
		}
	}
	return false
}

func unpack(packed []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(io.LimitReader(r, unpackedMax+1))
	if err == nil && len(content) > unpackedMax {
		err = errors.New("is too large")
	}
	return content, err
}
