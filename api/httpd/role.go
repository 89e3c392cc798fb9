package httpd

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/series"
	"github.com/debvisor/debvisor/fsm"
)

// ruleBook is the rules of all roles, compiled anew when a role has changed.
type ruleBook struct {
	extra []authz.Rule // beside those of the roles; for tests and embedders

	mu      sync.Mutex // guards below
	changed <-chan struct{}
	now     *rules
}

// rules is one edition of the book; it never changes.
type rules struct {
	*authz.Policies
	denies  bool            // some rule denies: every object of a list is asked about
	denying map[string]bool // roles of a rule that denies

	deniedLabels []map[string]string // of the deny rules that have any
	deniedNames  []string            // every deny rule matches one of them
}

// at is the rules in force.
func (b *ruleBook) at(state *fsm.FSM, log hclog.Logger) (*rules, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.now != nil {
		select {
		case <-b.changed:
		default:
			return b.now, nil
		}
	}
	view := state.Read()
	changed := fsm.Roles.Watch(view)
	roles := slices.Collect(fsm.Roles.All(view))
	made, err := compile(roles, b.extra)
	if err != nil {
		log.Error("some roles cannot be compiled and are ignored", "error", err)
		made, err = b.withoutSome(roles)
	}
	if err != nil {
		return nil, err
	}
	b.now, b.changed = made, changed
	return made, nil
}

// withoutSome is the rules without the roles of tenants, or without all but the built-in
// ones. Nobody can store roles that need this, as far as we know; if they do, an
// administrator has to get in to delete them.
func (b *ruleBook) withoutSome(roles []*api.Role) (*rules, error) {
	ofTenants := func(r *api.Role) bool { return len(r.Tenants) > 0 }
	kept := slices.DeleteFunc(slices.Clone(roles), ofTenants)
	if made, err := compile(kept, append(authz.Barred(roles, ofTenants), b.extra...)); err == nil {
		return made, nil
	}
	all := func(*api.Role) bool { return true }
	return compile(nil, append(authz.Barred(roles, all), b.extra...))
}

func compile(roles []*api.Role, extra []authz.Rule) (*rules, error) {
	policies, err := authz.Of(roles, extra...)
	if err != nil {
		return nil, err
	}
	made := &rules{Policies: policies, denying: map[string]bool{}, deniedNames: []string{"*"}}
	for _, r := range policies.Rules() {
		if r.Effect != authz.Deny {
			continue
		}
		made.denies = true
		made.deniedNames = append(made.deniedNames, r.Names...) // a pattern matches itself
		if len(r.Labels) > 0 {
			made.deniedLabels = append(made.deniedLabels, r.Labels)
		}
		for _, role := range r.Roles {
			made.denying[role] = true
		}
	}
	return made, nil
}

// rules is what decides about this request; the same from its beginning to its
// end, but for streams, which ask anew.
func (x *exchange) rules() (*rules, error) {
	r, err := x.s.book.at(x.s.cfg.Cluster.State(), x.s.log)
	if err != nil {
		x.s.log.Error("the roles cannot be compiled: all requests are denied", "error", err)
		return nil, api.Errorf(api.CodeUnavailable, "the roles of this cluster cannot be read")
	}
	return r, nil
}

// question is what the rules are asked about something of a tenant. The role
// of a key counts in the key's tenants only.
func (x *exchange) question(verb authz.Verb, kind, tenant, name string) authz.Request {
	q := authz.Request{Principal: x.who.name, Tenant: tenant, Verb: verb, Kind: kind, Name: name, IP: x.peer(), Time: x.now(), MFA: x.who.factor}
	// Of a list of all tenants each object is asked about by itself.
	if x.counts(verb, tenant) {
		q.Roles = x.who.roles
	}
	return q
}

// counts reports whether the caller's roles count in a tenant.
func (x *exchange) counts(verb authz.Verb, tenant string) bool {
	return len(x.who.tenants) == 0 || tenant == allTenants && verb == authz.List || slices.Contains(x.who.tenants, tenant)
}

// judge asks the rules a question of the caller's. What a key may do, whom it
// belongs to must be allowed as well.
func (x *exchange) judge(r *rules, q *authz.Request) authz.Decision {
	if x.who.region != nil && !peerMay(q) {
		return authz.Decision{Reason: "users of other regions can only change workloads, and cannot read secrets"}
	}
	if d, ok := x.ownSessions(q); ok {
		return d
	}
	if reason := x.suspension(q.Verb, q.Kind, q.Tenant); reason != "" {
		return authz.Decision{Reason: reason, Next: "contact your provider"}
	}
	if q.Kind == api.KindProposal && q.Name != "" && !x.seesProposalObject(r, q.Name) {
		return authz.Decision{Reason: "it does not exist, or is about an object that you may not read"}
	}
	if r.denies && x.aboutHiddenVM(r, q) {
		return authz.Decision{Reason: "it is about an object that you may not read"}
	}
	d := x.askRules(r, q)
	if d.Allowed && q.Kind == api.KindSecret {
		if reason := x.secretObstacle(r, q); reason != "" {
			return authz.Decision{Reason: reason}
		}
	}
	return d
}

func (x *exchange) askRules(r *rules, q *authz.Request) authz.Decision {
	o := x.who.owner
	if o == nil {
		return r.Allow(q)
	}
	var theirs []string
	if x.counts(q.Verb, q.Tenant) {
		theirs = o.roles
	}
	return r.AllowBoth(q, o.name, theirs)
}

// maySee reports whether the rules let the caller read all objects of a kind in
// a tenant, without a look at each of them.
func (x *exchange) maySee(kind, tenant string) bool {
	r, err := x.rules()
	if err != nil || r.denies || kind == api.KindProposal {
		return false
	}
	q := x.question(authz.Read, kind, tenant, "")
	return x.judge(r, &q).Allowed
}

// onlyAdmins refuses a change of who may do what by anybody but an admin,
// whatever the rules say: a role that could change roles, or hand out the
// certificate of an admin, would be admin. An admin of some tenants changes the
// users and the roles of these, within bounds: see govern.
func (x *exchange) onlyAdmins(verb authz.Verb, kind string) error {
	if !authz.AdminsOnly(verb, kind) || x.who.admin() || x.tenantAdmin() && (kind == api.KindUser || kind == api.KindRole || kind == api.KindFactor && verb == authz.Delete) {
		return nil
	}
	return api.Errorf(api.CodeForbidden, "%s may not %s a %s: only an admin may", x.who.name, verb, kind).On(kind, "").
		Do("ask an administrator")
}

// grants refuses a key that could do what its maker cannot.
func (x *exchange) grants(role string, tenants []string) error {
	if x.who.admin() {
		return nil
	}
	if !x.bounded() && x.who.has(role) || x.covers(tenants) && x.has(role) == nil {
		return nil
	}
	return api.Errorf(api.CodeForbidden, "%s cannot grant a role that it does not hold in those tenants", x.who.name).
		At("role").Do("ask an administrator")
}

// grantsAs is grants for a key that exists; Apply tells whether it does.
func (x *exchange) grantsAs(name string) error {
	key := fsm.APIKeys.Get(x.s.cfg.Cluster.State().Read(), name)
	if key == nil || key.Name == x.who.auth.Key || x.bounded() { // of the last govern asks
		return nil
	}
	return x.grants(key.Role, key.Tenants)
}

type canInput struct {
	Verb   string   `query:"verb" required:"true" maxLength:"63" doc:"action to check, e.g. start"`
	Kind   string   `query:"kind" required:"true" maxLength:"63" doc:"kind of the object"`
	Name   string   `query:"name" maxLength:"63" doc:"name of the object; default: any object, or a new one"`
	Tenant string   `query:"tenant" maxLength:"63" doc:"tenant of the object; default: default"`
	User   string   `query:"user" maxLength:"63" doc:"user to check, with the caller's address and the user's MFA; default: the caller"`
	Label  []string `query:"label,explode" maxItems:"16" doc:"labels to assume, as KEY=VALUE; default: its own, or any for a new object"`
}

func (s *Server) registerRoles() error {
	return errors.Join(
		handle(s, route{method: http.MethodGet, path: "/v1/can-i", right: authz.Right{Verb: authz.Read, Kind: api.KindRole, Scope: authz.ScopeSelf},
			answer: api.Permission{}, summary: "Check a permission and show the RBAC rule that decides it"}, func(x *exchange, in *canInput) error {
			labels, err := ParseLabels(in.Label)
			if err != nil {
				return err
			}
			p, err := x.may(api.Question{Verb: in.Verb, Kind: in.Kind, Name: in.Name, Tenant: in.Tenant, User: in.User, Labels: labels})
			if err != nil {
				return err
			}
			return x.answer(http.StatusOK, p)
		}),
		handle(s, route{method: http.MethodPost, path: "/v1/can-i", right: authz.Right{Verb: authz.Read, Kind: api.KindRole, Scope: authz.ScopeSelf},
			body: questions{}, bytes: ObjectBytesMax, answer: permissions{}, summary: "Check multiple permissions",
			about: "The results are in the order of the questions. Nothing is changed."},
			(*exchange).canIEach))
}

type questions struct {
	Questions []api.Question `json:"questions" maxItems:"1000"`
}

type permissions struct {
	Answers []api.Permission `json:"answers"`
}

func (x *exchange) canIEach(*noInput) error {
	var body questions
	if err := x.decode(&body); err != nil {
		return err
	}
	if n := len(body.Questions); n == 0 || n > api.QuestionsMax {
		return api.Invalid("questions", "has %d entries", n).Allow("1 to %d", api.QuestionsMax)
	}
	out := permissions{}
	for i, q := range body.Questions {
		p, err := x.may(q)
		if err != nil {
			e := *api.AsError(err)
			e.Field = strings.TrimSuffix(fmt.Sprintf("questions[%d].%s", i, e.Field), ".")
			return &e
		}
		out.Answers = append(out.Answers, *p)
	}
	return x.answer(http.StatusOK, out)
}

// standIn has questions answered as if a user asked them, until the function that
// it returns is called.
func (x *exchange) standIn(user string) (func(), error) {
	err := x.allowed(authz.Read, api.KindUser, "", user)
	if x.bounded() {
		err = x.admitMember(authz.Read, api.KindUser, api.KindUser, user, nil)
	}
	if err != nil {
		return nil, err
	}
	view := x.s.cfg.Cluster.State().Read()
	u := fsm.Users.Get(view, user)
	if u == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindUser, api.Bounded(user))
	}
	asker := x.who
	f := fsm.Factors.Get(view, user)
	x.who = principal{name: u.Name, by: fsm.UserPrincipal(u.Name), roles: u.Roles, tenants: u.Tenants, factor: f != nil && f.Confirmed}
	return func() { x.who = asker }, nil
}

// may answers a question of the caller's.
func (x *exchange) may(in api.Question) (*api.Permission, error) {
	asker := x.who
	if in.User != "" {
		back, err := x.standIn(in.User)
		if err != nil {
			return nil, err
		}
		defer back()
	}
	verb := authz.Verb(in.Verb)
	if !verb.Known() {
		return nil, api.Invalid("verb", "invalid value %q", api.Bounded(in.Verb)).Allow("%v", authz.Verbs())
	}
	right := authz.Right{Verb: verb, Kind: in.Kind, Scope: authz.ScopeTenant}
	if kind, known := api.LookupKind(in.Kind); known {
		right.Kind = kind.Name
	}
	if err := right.Check(); err != nil {
		return nil, api.Invalid("kind", "invalid value %q", api.Bounded(in.Kind)).
			Allow("an object kind, or another kind listed in /v1/openapi.json")
	}
	tenant := x.tenantToAsk(verb, right.Kind, in.Name)
	if kind, _ := api.LookupKind(right.Kind); kind.TenantScope {
		if tenant = in.Tenant; tenant == "" {
			tenant = x.impliedTenant()
		}
		if err := api.CheckName("tenant", tenant); err != nil {
			return nil, err
		}
	}
	checkName := api.CheckName
	if right.Kind == api.KindSecret {
		in.Name, checkName = api.SecretName(in.Name), api.CheckSecretName
	}
	if in.Name != "" {
		if err := checkName("name", in.Name); err != nil {
			return nil, err
		}
	}
	decision, err := x.foretell(asker, x.question(verb, right.Kind, tenant, in.Name), in.Labels)
	if err != nil {
		return nil, err
	}
	p := &api.Permission{Allowed: decision.Allowed, Rule: decision.Rule, Reason: decision.Reason}
	if err := x.onlyAdmins(verb, right.Kind); err != nil && p.Allowed {
		p = &api.Permission{Reason: api.AsError(err).Message}
	}
	return p, nil
}

// foretell is what the rules would say to a question, of an object that gets those labels.
// What the asker may not read answers as if it were not there.
func (x *exchange) foretell(asker principal, q authz.Request, labels map[string]string) (authz.Decision, error) {
	r, err := x.rules()
	if err != nil {
		return authz.Decision{}, err
	}
	var d *draft
	switch makes := q.Verb == authz.Create; {
	case makes && labels == nil:
		d = unreadDraft()
	case labels != nil:
		d = &draft{makes: makes || q.Name == "", labels: labels}
	}
	q = x.about(q.Verb, q.Kind, q.Tenant, q.Name, d)
	decision := x.judge(r, &q)
	if q.Name != "" && (d == nil || !d.makes) && (!decision.Allowed || asker.by != x.who.by) {
		who := x.who
		x.who = asker
		seen, err := x.decide(authz.Read, q.Kind, q.Tenant, q.Name)
		if x.who = who; err != nil {
			return decision, err
		}
		if !seen.Allowed {
			q.Labels, q.NewLabels = labels, nil
			decision = x.judge(r, &q)
		}
	}
	if decision.Allowed {
		if q.Draft = false; d != nil && d.unread && !x.judge(r, &q).Allowed {
			decision.Reason += ", but only for some names or labels"
		}
	}
	return decision, nil
}

// visibleSeries allows the series of the VMs, nodes and pools that the caller may read. A tenant's own series need the permission to
// read its metrics, or all of its VMs. The function is not safe for concurrent use.
func (x *exchange) visibleSeries() series.Visible {
	reads := func(kind, tenant, name string) bool {
		decision, err := x.decide(authz.Read, kind, tenant, name)
		return err == nil && decision.Allowed
	}
	return func(labels map[string]string) bool {
		switch tenant := labels[api.KindTenant]; {
		case labels[api.KindVM] != "":
			return tenant != "" && reads(api.KindVM, tenant, labels[api.KindVM])
		case tenant != "":
			return reads(authz.KindMetrics, tenant, "") || x.maySee(api.KindVM, tenant)
		case labels[api.KindPool] != "":
			return x.mayList(api.KindPool) && reads(api.KindPool, "", labels[api.KindPool])
		case labels[api.KindNode] != "":
			return x.mayList(api.KindNode) && reads(api.KindNode, "", labels[api.KindNode])
		}
		return reads(authz.KindMetrics, "", "")
	}
}
