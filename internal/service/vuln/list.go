package vuln

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

const askParallel = 64 // nodes that one request asks at a time

var (
	cveID      = regexp.MustCompile(`^CVE-\d{4}-\d{4,}$`)
	advisoryID = regexp.MustCompile(`^[A-Z][A-Z0-9]*-[A-Z0-9:._-]+$`)
)

type listInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"only the objects of this tenant, and the images shared with it; default: all"`
	Kind   string `query:"kind" maxLength:"32" doc:"only this kind: image, vm or node"`
	CVE    string `query:"cve" maxLength:"100" doc:"only objects that have this CVE or advisory, e.g. CVE-2024-6387"`
}

// normalize refuses a mistyped filter, whose empty result would say that all is well.
func (in *listInput) normalize(c service.Caller, view *fsm.View) error {
	if in.Tenant == "*" {
		in.Tenant = ""
	}
	if in.Tenant != "" && (fsm.Tenants.Get(view, in.Tenant) == nil || c.TenantBound() && !mayList(c, in.Tenant)) {
		return api.Errorf(api.CodeNotFound, "tenant %q does not exist", in.Tenant).Do("[[run: %s]]", cmdline.New("tenant list"))
	}
	id := strings.ToUpper(strings.TrimSpace(in.CVE))
	if in.CVE != "" && (!advisoryID.MatchString(id) || strings.HasPrefix(id, "CVE") && !cveID.MatchString(id)) {
		return api.Invalid("cve", "invalid value %q", in.CVE).Allow("the ID of a CVE or an advisory, e.g. CVE-2024-6387")
	}
	in.CVE = id
	return checkKind(cmp.Or(in.Kind, api.KindVM))
}

func mayList(c service.Caller, tenant string) bool {
	in := &api.Meta{Tenant: tenant}
	return c.Decide(authz.List, api.KindVM, in).Allowed || c.Decide(authz.List, api.KindImage, in).Allowed
}

func serveList(r service.Request, in *listInput) error {
	view := r.ReadAvailable()
	if err := in.normalize(r, view); err != nil {
		return err
	}
	subjects := in.visible(r, view)
	if len(subjects) == 0 && !r.TenantBound() && !mayList(r, cmp.Or(in.Tenant, api.DefaultTenant)) {
		return api.Errorf(api.CodeForbidden, "you may not read any image, VM or node").Do("use a key with the role viewer")
	}
	list := &api.VulnList{Items: []api.VulnStatus{}}
	if in.CVE == "" {
		addScores(list, r, view, subjects)
	} else {
		addAffected(list, r, view, subjects, in.CVE)
	}
	slices.SortStableFunc(list.Items, func(a, b api.VulnStatus) int { return cmp.Compare(rank(b.VulnScore), rank(a.VulnScore)) })
	slices.Sort(list.Unreachable)
	list.Unreachable = slices.Compact(list.Unreachable)
	return r.Answer(list)
}

// rank puts an unknown score between the vulnerable and the clean ones.
func rank(s api.VulnScore) float64 {
	switch s.State {
	case api.VulnUnknown:
		return 0
	case api.VulnClean:
		return -1
	}
	return *s.Score
}

func (in *listInput) visible(c service.Caller, view *fsm.View) (all []subject) {
	selected := func(s subject) bool { return (in.Tenant == "" || in.Tenant == s.tenant) && c.Sees(s.Kind, s.key()) }
	for _, s := range allSubjects(view) {
		switch {
		case in.Kind != "" && in.Kind != s.Kind:
		case s.Kind == api.KindNode && c.TenantBound():
		case selected(s):
			all = append(all, s)
		case s.Kind == api.KindImage && s.image(view).Shared: // it appears in the first tenant in which the caller can use it
			for tenant := range fsm.Tenants.All(view) {
				s.tenant = tenant.Name
				if fsm.ImageFor(view, s.tenant, s.name).ID == s.ID && selected(s) {
					all = append(all, s)
					break
				}
			}
		}
	}
	return all
}

func addScores(list *api.VulnList, r service.Request, view *fsm.View, subjects []subject) {
	for _, s := range subjects {
		list.Items = append(list.Items, s.status(view, r.Now()))
		if summary := s.summary(view); summary != nil && !isLive(view, summary.Node) {
			list.Unreachable = append(list.Unreachable, summary.Node)
		}
	}
}

// addAffected omits an object only if a current inventory shows that it does not have the vulnerability.
func addAffected(list *api.VulnList, r service.Request, view *fsm.View, subjects []subject, id string) {
	hits := search(list, r, view, subjects, id)
	for _, s := range subjects {
		status := s.status(view, r.Now())
		hit := hits[s.Object]
		switch {
		case len(hit.Findings) > 0:
			status.Findings = hit.Findings
			list.Items = append(list.Items, status)
		case status.Score == nil || hit.Unknown != "":
			status.VulnScore = api.UnknownScore(cmp.Or(status.Reason, hit.Unknown))
			list.Unknown = append(list.Unknown, status)
		case status.Unchecked > 0:
			status.VulnScore = api.UnknownScore(fmt.Sprintf("the feed does not cover %d of its packages", status.Unchecked))
			list.Unknown = append(list.Unknown, status)
		}
	}
}

// search asks the nodes that hold the inventories, and adds those that do not answer to the list.
func search(list *api.VulnList, r service.Request, view *fsm.View, subjects []subject, id string) map[Object]Hit {
	held := map[string][]Object{}
	for _, s := range subjects {
		if summary := s.summary(view); summary != nil && summary.Packages > 0 && hasFeed(view) {
			held[summary.Node] = append(held[summary.Node], s.Object)
		}
	}
	answers := askEach(r, view, slices.Sorted(maps.Keys(held)), func(ctx context.Context, nodes Nodes, node string) ([]Hit, error) {
		return nodes.Search(ctx, node, Query{Index: view.Index(), CVE: id}, held[node])
	})
	hits := map[Object]Hit{}
	for _, a := range answers {
		if a.err != nil {
			list.Unreachable = append(list.Unreachable, a.node)
		}
		if a.err != nil && isLive(view, a.node) {
			list.Warnings = append(list.Warnings, fmt.Sprintf("cannot search node %s: %s", a.node, problemText(a.err)))
		}
		for i, object := range held[a.node] {
			hits[object] = Hit{Unknown: "node " + a.node + " has its inventory, and did not answer"}
			if i < len(a.value) {
				hits[object] = a.value[i]
			}
		}
	}
	return hits
}

func serveRefresh(r service.Request, _ *struct{}) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	var names []string
	for node := range fsm.Nodes.All(view) {
		names = append(names, node.Name)
	}
	answers := askEach(r, view, names, func(ctx context.Context, nodes Nodes, node string) (bool, error) {
		return nodes.Refresh(ctx, node, Query{Index: view.Index()})
	})
	var result api.VulnRefresh
	for _, a := range answers {
		if !a.value {
			result.Unreachable = append(result.Unreachable, a.node)
		}
	}
	return r.Answer(result)
}

type answer[T any] struct {
	node  string
	value T
	err   error
}

func askEach[T any](r service.Request, view *fsm.View, names []string, ask func(context.Context, Nodes, string) (T, error)) []answer[T] {
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	answers := make([]answer[T], len(names))
	var calls errgroup.Group
	calls.SetLimit(askParallel)
	for i, name := range names {
		nodes, err := reach(r, view, name)
		answers[i] = answer[T]{node: name, err: err}
		if err != nil {
			continue
		}
		calls.Go(func() error {
			answers[i].value, answers[i].err = ask(ctx, nodes, name)
			return nil
		})
	}
	_ = calls.Wait() // each answer has its own error
	return answers
}
