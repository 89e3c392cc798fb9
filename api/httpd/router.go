package httpd

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2/adapters/humamux"
	"github.com/gorilla/mux"

	"github.com/debvisor/debvisor/api/openapi"
)

// routers has one router for each collection, such as /v1/vms, because gorilla/mux tries its routes one by one.
// Each is built on its first request: all together take about 6 MiB.
type routers map[string]func() http.Handler

// collectionOf is the first segment after /v1/. It is empty for other paths.
func collectionOf(path string) string {
	rest, ok := strings.CutPrefix(path, "/v1/")
	if !ok {
		return ""
	}
	name, _, _ := strings.Cut(rest, "/")
	return name
}

func (s *Server) newRouters() routers {
	all := routers{}
	for _, r := range s.routes {
		name := collectionOf(r.path)
		all[name] = sync.OnceValue(func() http.Handler { return s.newRouter(name) })
	}
	return all
}

func (s *Server) newRouter(collection string) http.Handler {
	router := mux.NewRouter().SkipClean(true)
	router.NotFoundHandler, router.MethodNotAllowedHandler = http.HandlerFunc(s.notFound), http.HandlerFunc(s.methodNotAllowed)
	served := humamux.New(router, s.humaConfig())
	for _, r := range s.routes {
		if name := collectionOf(r.path); name == collection || strings.HasPrefix(name, "{") {
			r.mount(served)
		}
	}
	return router
}

// ServeHTTP implements http.Handler.
func (all routers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	router := all[collectionOf(r.URL.Path)]
	if router == nil {
		router = all[""]
	}
	router().ServeHTTP(w, r)
}

// Walk calls visit for every route, with its method and path. The error is always nil.
func (s *Server) Walk(visit func(method, path string)) error {
	for _, r := range s.routes {
		visit(r.method, r.path)
	}
	return nil
}

// Document describes the API (OpenAPI 3.1). It is built on the first call.
func (s *Server) Document() []byte { return s.document() }

func (s *Server) buildDocument() []byte {
	document, err := openapi.Annotate(s.BaseDocument())
	if err != nil {
		panic("annotate the OpenAPI document: " + err.Error()) // it depends on no input
	}
	return document
}

// BaseDocument is the part of Document that follows from the Go types. The panel's types are generated from it.
func (s *Server) BaseDocument() []byte {
	described := humamux.New(mux.NewRouter(), s.humaConfig())
	for _, r := range s.routes {
		r.mount(described)
		describe(described.OpenAPI(), r)
	}
	document, err := json.Marshal(described.OpenAPI())
	if err != nil {
		panic("encode the OpenAPI document: " + err.Error()) // it depends on no input
	}
	return document
}
