package destination

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// riskConnection is the api.Risk of an object that may not reach its server.
const riskConnection = "connection"

// planNotes asks the nodes only for a caller who may apply the plan. Others could use it to look up internal names.
func planNotes(c service.Caller, plan *service.Plan) error {
	var uses []use
	for _, change := range plan.Changes {
		uses = append(uses, changedUses(plan, change.Kind, change.Key)...)
		if change.Kind == api.KindDestination {
			uses = append(uses, reviewDestination(c, plan, change.Key)...)
		}
	}
	checker, ok := service.Backend[Checker](c)
	if !ok || !plan.Applicable || len(uses) == 0 {
		return nil
	}
	q := questionOf(plan.After, uses)
	if len(q.Targets) > targetsMax {
		q.Targets = q.Targets[:targetsMax]
		plan.Add(plannote.Info("destination_unchecked", "only the first %d outside addresses were checked", targetsMax))
	}
	answers := askNodes(c.Context(), checker, plan.Before, q)
	for _, u := range uses {
		for _, note := range notesOn(c, u, slices.Index(q.Targets, u.Target), answers) {
			addNote(plan, u, note)
		}
	}
	return nil
}

// addNote also lists a warning as a risk, because no condition fails before the first call.
func addNote(plan *service.Plan, u use, note api.Note) {
	plan.Add(note)
	risk := api.Risk{Kind: u.kind, Key: u.key, Protection: riskConnection, Text: note.Text}
	if note.Severity == api.SeverityWarning && len(plan.Risks) < api.RisksMax && !slices.Contains(plan.Risks, risk) {
		plan.Risks = append(plan.Risks, risk)
	}
}

// changedUses omits the unchanged URL of an image, which has been downloaded.
func changedUses(plan *service.Plan, kind, key string) []use {
	after := fsm.ObjectOf(plan.After, kind, key)
	if r, ok := after.(*api.Receiver); ok && r.URLSecret != "" {
		plan.Add(plannote.Info("destination_unchecked", "the secret URL of receiver %s was not checked; send a test message", key).
			On(kind, key))
	}
	uses := usesOf(kind, after)
	if kind == api.KindImage && slices.Equal(uses, usesOf(kind, fsm.ObjectOf(plan.Before, kind, key))) {
		return nil
	}
	return uses
}

// reviewDestination returns the users of a changed or deleted destination, and warns if they lose its CA.
func reviewDestination(c service.Caller, plan *service.Plan, name string) []use {
	before := fsm.Destinations.Get(plan.Before, name)
	if before == nil {
		return nil
	}
	users := slices.DeleteFunc(usersOf(plan.After, before), func(u use) bool { return !c.Sees(u.kind, u.key) })
	trusted := before.CA == ""
	for d := range fsm.Destinations.All(plan.After) {
		trusted = trusted || d.Covers(before.Address) && strings.Contains(d.CA, strings.TrimSpace(before.CA))
	}
	if trusted {
		return users
	}
	for _, u := range users {
		addNote(plan, u, plannote.Warning("destination_untrusted", "%s %s no longer trusts the former CA of destination %s",
			u.kind, u.key, name).On(u.kind, u.key))
	}
	return users
}

func questionOf(view *fsm.View, uses []use) (q Question) {
	for d := range fsm.Destinations.All(view) {
		q.Destinations = append(q.Destinations, &api.Destination{Address: d.Address, AllowHTTP: d.AllowHTTP})
	}
	for _, u := range uses {
		if len(q.Targets) <= targetsMax && !slices.Contains(q.Targets, u.Target) {
			q.Targets = append(q.Targets, u.Target)
		}
	}
	return q
}

type answer struct {
	node     string
	voter    bool
	verdicts Verdicts // empty: the node did not answer
}

func askNodes(ctx context.Context, checker Checker, view *fsm.View, q Question) (answers []*answer) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var group sync.WaitGroup
	for node := range fsm.Nodes.All(view) {
		a := &answer{node: node.Name, voter: checker.Votes(node.Name)}
		answers = append(answers, a)
		if node.Lease != api.NodeLive {
			continue
		}
		group.Go(func() {
			defer panics.Catch(ctx)
			a.verdicts, _ = checker.CheckOutbound(ctx, node.Name, q) // the plan names a node without an answer
		})
	}
	group.Wait()
	return answers
}

// notesOn has one note for all nodes that agree on a target.
func notesOn(c service.Caller, u use, target int, answers []*answer) (notes []api.Note) {
	refused := map[string][]string{}
	unchecked := map[string][]string{}
	for _, a := range answers {
		switch {
		case target < 0, !a.voter && !u.everyNode():
		case target >= len(a.verdicts):
			unchecked["no answer"] = append(unchecked["no answer"], a.node)
		case a.verdicts[target] == nil:
		case a.verdicts[target].Code == api.CodeInvalid:
			reason := strings.TrimSuffix(a.verdicts[target].Message+"; "+a.verdicts[target].Next, "; ")
			refused[reason] = append(refused[reason], a.node)
		default:
			reason := a.verdicts[target].Message
			unchecked[reason] = append(unchecked[reason], a.node)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(refused)) {
		nodes := service.FirstOf(refused[reason])
		if c.TenantBound() {
			nodes = "nodes"
		}
		notes = append(notes, plannote.Warning("destination_refused", "%s %s: %s will refuse %s, because it %s", u.kind, u.key, nodes,
			u.Endpoint, reason).On(u.kind, u.key))
	}
	if u.Tenant { // a proxy may resolve the name of an image
		return notes
	}
	for _, reason := range slices.Sorted(maps.Keys(unchecked)) {
		notes = append(notes, plannote.Info("destination_unchecked", "%s was not checked on %s: %s", u.Endpoint,
			service.FirstOf(unchecked[reason]), reason))
	}
	return notes
}
