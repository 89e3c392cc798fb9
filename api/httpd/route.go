package httpd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humamux"
	"github.com/gorilla/mux"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/series"
	"github.com/debvisor/debvisor/internal/service"
)

// route is one operation of the API as data.
type route struct {
	method  string
	path    string
	right   authz.Right
	change  bool // it changes something: takes plan and Idempotency-Key
	summary string
	about   string // more words for the document
	body    any    // zero value of the JSON body; nil: none
	bytes   int64  // limit of the body
	binary  bool   // the body is bytes
	form    bool   // the body comes from a form of a page, and is no JSON
	answer  any    // zero value of the JSON answer; nil: none or not JSON
	media   string // type of an answer that is not JSON
	status  int    // of success; 0: 200
	member  string // kind of the object that the path names, where it is another than that of the right
	console string // kind of console, where a ticket takes the place of a key
	class   string // of the request, where it does not follow from the rest
	noted   bool   // the journal keeps who had an answer
	makes   bool   // it makes what the path names where that is not there, which takes another right: see mayPut
	drafts  bool   // it makes what the body says, and asks for the right again once that is read

	required []string       // query parameters whose absence the handler reports itself
	mount    func(huma.API) // adds it to a router or a document
}

// handle registers a route. It is the only way to do so: without a right that
// holds together the API is not built. The key is checked and the right asked
// for before serve runs, and as long as it runs.
func handle[I any](s *Server, r route, serve func(x *exchange, in *I) error) error {
	r.mount = func(a huma.API) {
		huma.Register(a, s.guarded(&r), func(_ context.Context, in *I) (*huma.StreamResponse, error) {
			return &huma.StreamResponse{Body: func(hc huma.Context) {
				x := exchangeOf(hc.Context())
				x.whileAllowed(func() error { return serve(x, in) })
			}}, nil
		})
	}
	return s.addRoute(&r)
}

func (s *Server) addRoute(r *route) error {
	name := r.method + " " + r.path
	if err := r.right.Check(); err != nil {
		return fmt.Errorf("route %s: %w", name, err)
	}
	if signIn := r.right.Kind == api.KindSession && r.right.Verb == authz.Create; r.right.Scope == authz.ScopePublic && r.right.Kind != authz.KindHealth && !signIn {
		return fmt.Errorf("route %s: only health and sign-in routes may be public", name)
	}
	s.routes = append(s.routes, r)
	return nil
}

// guarded is the operation of a route, which admits a request before its parameters are read.
func (s *Server) guarded(r *route) huma.Operation {
	op := s.operation(r)
	op.Middlewares = huma.Middlewares{func(hc huma.Context, next func(huma.Context)) {
		x := exchangeOf(hc.Context())
		x.route = r
		x.r, _ = humamux.Unwrap(hc) // the router's, with the names in the path
		if err := x.admit(); err != nil {
			x.fail(err)
			return
		}
		if err := checkRepeats(x.r.URL, hc.Operation().Parameters); err != nil {
			x.fail(err)
			return
		}
		if x.voter != nil {
			x.fail(x.proxyToVoter())
			return
		}
		next(parameterContext{hc})
	}}
	return op
}

// checkRepeats refuses a query that repeats a parameter which takes one value, because all but one would be ignored.
func checkRepeats(u *url.URL, declared []*huma.Param) error {
	if u.RawQuery == "" || isPrometheus(u.Path) {
		return nil
	}
	for name, values := range u.Query() {
		repeatable := func(p *huma.Param) bool { return p.Name == name && p.Explode != nil && *p.Explode }
		if len(values) > 1 && !slices.ContainsFunc(declared, repeatable) {
			return api.Invalid(name, "is given %d times", len(values)).Allow("once")
		}
	}
	return nil
}

// parameterContext reports bad parameters as 400: 422 means a request ID that
// was used for another change.
type parameterContext struct{ inner }

// inner names the embedded huma.Context, which has a method Context itself.
type inner huma.Context

// SetStatus implements huma.Context.
func (c parameterContext) SetStatus(status int) {
	if status == http.StatusUnprocessableEntity {
		status = http.StatusBadRequest
	}
	c.inner.SetStatus(status)
}

// Unwrap lets humamux find the request.
func (c parameterContext) Unwrap() huma.Context { return c.inner }

func (s *Server) register() error {
	var all []error
	for _, part := range []func() error{
		s.registerResources,
		s.registerVMs, s.registerVolumes, s.registerReplicas,
		s.registerMigration, s.registerIdentity, s.registerTrash,
		s.registerSnapshots, s.registerPruning,
		s.registerGuests,

		s.registerConsoles,
		s.registerStats,
		s.registerNodes,

		s.registerTelemetry,
		s.registerRoles, s.registerSessions, s.registerPassages, s.registerCertificates, s.registerOIDC, s.registerFactors,
		s.registerPreferences, s.registerNotices,
		s.registerNodeSSH,
		s.registerFlags,

		s.registerUsage,
		s.registerSecrets, s.registerStoredSecrets,
		s.registerTasks,
		s.registerMoves, s.registerFates, s.registerUnreachable,
		s.registerApply, s.registerHCL,
		s.registerHistory,
		s.registerEvents,
		s.registerTemplates, s.registerForeign, s.registerAdoption, s.registerImages, s.registerNodeSystem,
		s.registerCluster,
		s.registerHealth,
		s.registerServices,
	} {
		all = append(all, part())
	}
	return errors.Join(all...)
}

func (s *Server) humaConfig() huma.Config {
	return huma.Config{
		OpenAPI: &huma.OpenAPI{
			OpenAPI: "3.1.0",
			Info: &huma.Info{Title: "debvisor", Version: apiVersion,
				Description: "Manage a debvisor cluster. Every change supports a dry run with plan=true, can be retried safely with an " +
					"Idempotency-Key, and is recorded in the audit log."},
			Components: &huma.Components{
				Schemas:         huma.NewMapRegistry("#/components/schemas/", huma.DefaultSchemaNamer),
				SecuritySchemes: map[string]*huma.SecurityScheme{"key": {Type: "http", Scheme: "bearer", Description: "an API key"}},
				// huma omits a schema that nothing refers to, but generated clients have a type for this one.
				Responses: map[string]*huma.Response{"Unused": {Description: "No route sends this. It is kept for generated clients.",
					Content: map[string]*huma.MediaType{"application/json": {Schema: &huma.Schema{Ref: "#/components/schemas/ErrorModel"}}}}},
			},
		},
		Formats:                      map[string]huma.Format{"application/json": jsonOrPage(), "json": jsonOrPage()},
		DefaultFormat:                "application/json",
		RejectUnknownQueryParameters: true,
		Transformers:                 []huma.Transformer{s.transform},
	}
}

func (s *Server) operation(r *route) huma.Operation {
	op := huma.Operation{
		OperationID: strings.ToLower(r.method) + strings.NewReplacer("/v1", "", "/", "-", "{", "", "}", "", ".", "-").Replace(r.path),
		Method:      r.method,
		Path:        r.path,
		Summary:     r.summary,
		Description: r.about,
		Tags:        []string{r.right.Kind},
		Security:    []map[string][]string{{"key": {}}},
		Extensions: map[string]any{
			"x-debvisor-verb": string(r.right.Verb), "x-debvisor-kind": r.right.Kind, "x-debvisor-scope": string(r.right.Scope),
		},
	}
	if r.right.Scope == authz.ScopePublic {
		op.Security = []map[string][]string{}
	}
	if op.DefaultStatus = r.status; op.DefaultStatus == 0 {
		op.DefaultStatus = http.StatusOK
	}
	return op
}

// describe adds bodies and answers to the document. The handler reads bodies
// itself, more strictly than huma would.
func describe(document *huma.OpenAPI, r *route) {
	item := document.Paths[r.path]
	doc := map[string]*huma.Operation{
		http.MethodGet: item.Get, http.MethodPut: item.Put, http.MethodPost: item.Post, http.MethodDelete: item.Delete,
		http.MethodPatch: item.Patch,
	}[r.method]
	for _, parameter := range doc.Parameters {
		parameter.Required = parameter.Required || slices.Contains(r.required, parameter.Name)
	}
	schemas := document.Components.Schemas
	schema := func(v any) *huma.Schema {
		if p, ok := v.(pageOf); ok {
			return p.schema(schemas)
		}
		return schemas.Schema(reflect.TypeOf(v), true, doc.OperationID)
	}
	if r.body != nil {
		media := "application/json"
		if r.form {
			media = formMedia
		} else if r.method == http.MethodPatch {
			media = mergePatchMedia
		}
		doc.RequestBody = &huma.RequestBody{Content: map[string]*huma.MediaType{media: {Schema: schema(r.body)}},
			Description: fmt.Sprintf("at most %d bytes", r.bytes)}
	}
	if r.binary {
		doc.RequestBody = &huma.RequestBody{Required: true, Content: map[string]*huma.MediaType{
			"application/octet-stream": {Schema: &huma.Schema{Type: "string", Format: "binary"}}}}
	}
	good := doc.Responses[strconv.Itoa(doc.DefaultStatus)]
	switch {
	case r.media != "":
		good.Content = map[string]*huma.MediaType{r.media: {}}
	case r.answer != nil:
		good.Content = map[string]*huma.MediaType{"application/json": {Schema: schema(r.answer)}}
	}
	if r.change {
		schema(api.Plan{}) // the answer with plan=true, in the place of the other
	}
	doc.Responses["default"] = &huma.Response{Description: "an error", Content: map[string]*huma.MediaType{
		"application/problem+json": {Schema: schema(Problem{})}}}
}

// pageOf stands in the document for a page of objects like item.
type pageOf struct{ item any }

func (p pageOf) schema(schemas huma.Registry) *huma.Schema {
	item := reflect.TypeOf(p.item)
	fields := slices.Collect(reflect.TypeFor[page[any]]().Fields())
	fields[0].Type = reflect.SliceOf(item)
	return schemas.Schema(reflect.StructOf(fields), true, "Page"+item.Name())
}

// WriteOptions are the parameters of every change.
type WriteOptions = service.WriteOptions

// admit checks the key and asks for the right of the route.
func (x *exchange) admit() error {
	if x.fromPeer() {
		if err := x.peerMayUse(); err != nil {
			return err
		}
	}
	if x.through != "" && !x.route.needsVoter() {
		return api.Errorf(api.CodeForbidden, "this route is not available through another node")
	}
	if x.joint != nil && !x.route.change {
		return cannotPlanTogether()
	}
	if x.inProcess {
		return x.permit()
	}
	if x.route.right.Scope == authz.ScopePublic {
		return x.stranger(nil, x.class())
	}
	if err := x.recognizeFresh(); err != nil {
		return err
	}
	if err := x.heed(); err != nil {
		return err
	}
	if err := x.permitFresh(); err != nil {
		return err
	}
	x.voter = x.dialVoter()
	if sensitive(x.route) && x.voter == nil {
		x.noteShown()
	}
	return nil
}

// permit asks for the right of the route.
func (x *exchange) permit() error {
	if err := x.mayOnlyChoose(); err != nil {
		return err
	}
	if x.route.right.Scope == authz.ScopeSelf {
		return nil
	}
	if err := x.locate(); err != nil {
		return err
	}
	name, err := x.name()
	if err != nil {
		return err
	}
	if x.route.makes {
		return x.mayPut(name)
	}
	if x.route.drafts {
		return x.mayMake(name, unreadDraft())
	}
	return x.mayDo(x.route.right.Verb, name, nil)
}

// mayDo asks for a right to the object that the path names, and of which a change makes
// what the draft says.
func (x *exchange) mayDo(verb authz.Verb, name string, d *draft) error {
	return x.orPlan(verb, func(verb authz.Verb) error {
		if x.tenantInRow() {
			return x.admitOwned(verb, name)
		}
		if x.bounded() && x.s.isMember(x.route.right.Kind) {
			return x.admitMember(verb, x.kind.Name, cmp.Or(x.route.member, x.kind.Name), name, d)
		}
		return x.allowedAs(verb, x.kind.Name, x.tenant, name, d)
	})
}

// verb is what the request does of what it is for: a change may be planned only.
func (x *exchange) verb(full authz.Verb) authz.Verb {
	if x.route.change && x.r.URL.Query().Get("plan") == "true" {
		return authz.Plan
	}
	return full
}

// orPlan asks for a right, and of a plan for that to plan. Whether the caller may carry
// the plan out is kept, for the plan to tell.
func (x *exchange) orPlan(full authz.Verb, ask func(authz.Verb) error) error {
	verb := x.verb(full)
	if err := ask(verb); err != nil || verb == full {
		return err
	}
	own := x.decision
	if refused := ask(full); refused != nil {
		x.barred = refused
	}
	x.decision = own
	return nil
}

// recognize finds out who asks, by a key, a session or a console's ticket.
func (x *exchange) recognize() error {
	if x.route.console != "" {
		if ticket := givenTicket(x.r); ticket != "" {
			return x.admitTicket(ticket)
		}
	}
	return x.authenticate()
}

// impliedTenant is the tenant of a request that names none.
func (x *exchange) impliedTenant() string { return api.ImpliedTenant(x.who.tenants) }

// locate finds the kind and the tenant that the request is about. Where the
// path names a kind, the right is asked for on that kind.
func (x *exchange) locate() error {
	x.kind = api.Kind{Name: x.route.right.Kind}
	scope, given := x.route.right.Scope, x.r.URL.Query().Get("tenant")
	if named, ok := mux.Vars(x.r)["kind"]; ok {
		kind, known := api.LookupKind(named)
		if !known {
			return api.Errorf(api.CodeNotFound, "unknown kind %q", api.Bounded(named)).Do("see /v1/openapi.json")
		}
		if x.kind = kind; !kind.TenantScope {
			if given != "" {
				return api.Invalid("tenant", "kind %s is not tenant-scoped", kind.Name).Allow("omit it")
			}
			return nil
		}
	}
	if scope != authz.ScopeTenant {
		return nil
	}
	x.tenant = cmp.Or(given, x.impliedTenant())
	if x.tenant == allTenants && x.route.right.Verb == authz.List {
		return nil
	}
	if err := api.CheckName("tenant", x.tenant); err != nil {
		return err
	}
	return nil
}

// allTenants in a list's or stream's tenant parameter stands for all of them.
const allTenants = service.AllTenants

// name checks the name in the path, if the route has one.
func (x *exchange) name() (string, error) {
	vars := mux.Vars(x.r)
	name, ok := vars["name"]
	if !ok {
		return "", nil
	}
	if x.kind.Name == authz.KindMetrics {
		return api.CleanText(name, series.PushNameMax), nil // it has underscores and capitals; one that is invalid is not found
	}
	if x.kind.Name == api.KindSecret {
		if err := api.CheckSecretName("name", name); err != nil {
			return "", err
		}
		return name, nil
	}
	if isOFREP(x.route.path) {
		name = api.NameOfAlias(api.KindFlag, name)
	}
	parts := []string{name}
	if x.kind.Name == api.KindReplica || x.kind.Name == api.KindSnapshot || x.kind.Name == api.KindJobRun {
		parts = strings.SplitN(name, ".", 2) // ID.node, VM.snapshot, JOB.NUMBER
	} else if x.kind.Name == api.KindTrash || x.kind.Name == api.KindBaseline {
		parts = strings.SplitN(name, ".", 3) // NAME.KIND.INDEX, vm.TENANT.NAME
	} else if x.kind.Name == api.KindConfigVersion || x.kind.Name == api.KindHostState || x.kind.Name == api.KindCertificateState {
		parts = strings.SplitN(name, ".", 2) // CONFIG.NUMBER, CONFIG.NODE
	}
	if x.kind.Name == api.KindBaseline && len(parts) == 3 && parts[0] == api.BaselineKindMetric {
		if err := api.CheckMetricName("name", parts[2]); err != nil {
			return "", err
		}
		parts = parts[:2]
	}
	for _, p := range parts {
		if err := api.CheckName("name", p); err != nil {
			return "", err
		}
	}
	return name, nil
}

// allowed asks the rules about what leaves an object its labels. What the caller may not
// even read does not exist.
func (x *exchange) allowed(verb authz.Verb, kind, tenant, name string) error {
	return x.allowedAs(verb, kind, tenant, name, nil)
}

// allowedAs is allowed for what makes of the object what the draft says.
func (x *exchange) allowedAs(verb authz.Verb, kind, tenant, name string, d *draft) error {
	if err := x.onlyAdmins(verb, kind); err != nil {
		return err
	}
	r, err := x.rules()
	if err != nil {
		return err
	}
	q := x.about(verb, kind, tenant, name, d)
	decision := x.judge(r, &q)
	x.decision = decision
	if decision.Allowed {
		return nil
	}
	if decision.Next != "" { // a suspension hides nothing
		refusal := api.Errorf(api.CodeForbidden, "%s", decision.Reason).Do("%s", decision.Next)
		return &denial{error: refusal, decision: decision, request: q, gets: d}
	}
	if x.onlyLabelled(r, q, d) {
		decision.Reason += authz.WithNewLabels
		return &denial{error: decision.Err(&q), decision: decision, request: q, gets: d}
	}
	if tenant != "" && name != "" {
		if read, err := x.decide(authz.Read, kind, tenant, name); err != nil || !read.Allowed {
			return &denial{error: api.Errorf(api.CodeNotFound, "does not exist").On(kind, api.Key(tenant, name)), decision: decision, request: q, gets: d}
		}
	}
	return &denial{error: decision.Err(&q), decision: decision, request: q, gets: d}
}

// denial is the error of what the rules do not allow, with what was asked.
type denial struct {
	error
	decision authz.Decision
	request  authz.Request
	gets     *draft // what was to become of the object; nil: it kept its labels
}

// Unwrap is what the caller is told.
func (d *denial) Unwrap() error { return d.error }

// decide asks the rules about an object as it is stored.
func (x *exchange) decide(verb authz.Verb, kind, tenant, name string) (authz.Decision, error) {
	r, err := x.rules()
	if err != nil {
		return authz.Decision{}, err
	}
	q := x.about(verb, kind, tenant, name, nil)
	return x.judge(r, &q), nil
}

// permitted reports whether the caller may do that to a stored object.
func (x *exchange) permitted(verb authz.Verb, kind, tenant, name string) bool {
	decision, err := x.decide(verb, kind, tenant, name)
	return err == nil && decision.Allowed
}

func (s *Server) notFound(_ http.ResponseWriter, r *http.Request) {
	x := exchangeOf(r.Context())
	x.fail(x.refuse(api.Errorf(api.CodeNotFound, "unknown route").Do("see /v1/openapi.json"), nil))
}

func (s *Server) methodNotAllowed(_ http.ResponseWriter, r *http.Request) {
	x := exchangeOf(r.Context())
	x.fail(x.refuse(withStatus(http.StatusMethodNotAllowed, api.Errorf(api.CodeInvalid, "this route does not support %s", r.Method).
		Do("see /v1/openapi.json")), nil))
}
