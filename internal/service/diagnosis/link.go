package diagnosis

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/emptyfilter"
	"github.com/debvisor/debvisor/internal/lib/reference"
)

// linkedMax limits the objects that are found through their changes.
const linkedMax = 24

// version is an object as it is, or as it was on one side of a change.
type version struct {
	kind   string
	object api.Object // nil: it does not exist
}

func (s *subject) version() version { return version{s.kind, s.object} }

// appliesTo reports whether an object names or selects another one. The declarations of the kinds say how they do that.
func (v version) appliesTo(target version) bool {
	if v.object == nil || target.object == nil || v.object.Head().ID == target.object.Head().ID {
		return false
	}
	head := target.object.Head()
	names := reference.NamesIn(v.kind, v.object, target.kind)
	if !names.Reach(head.Tenant) {
		return false
	}
	if vm, ok := target.object.(*api.VM); ok {
		switch o := v.object.(type) {
		case interface{ Covers(*api.VM) bool }:
			return o.Covers(vm)
		case *api.DNSRecord:
			return slices.ContainsFunc(o.Values, func(value string) bool { return hasAddress(vm, value) })
		}
	}
	return slices.Contains(names.List, head.Name) || v.selects(target)
}

func hasAddress(vm *api.VM, address string) bool {
	return slices.ContainsFunc(vm.NICs, func(nic api.NIC) bool { return slices.Contains(nic.Addresses, address) })
}

func (v version) selects(target version) bool {
	kind, _ := api.LookupKind(v.kind)
	for _, field := range kind.Selectors() {
		for _, selector := range emptyfilter.Selectors(v.object, field) {
			if len(selector) > 0 && selectorMatches(field, selector, target) {
				return true
			}
		}
	}
	return false
}

func selectorMatches(field string, selector map[string]string, target version) bool {
	head := target.object.Head()
	switch {
	case field == "match": // of alerts, which have the labels of their object, and those of any rule
		labels := map[string]string{target.kind: head.Name, api.KindTenant: head.Tenant}
		maps.Copy(labels, head.Labels)
		ofObject := maps.Clone(selector)
		maps.DeleteFunc(ofObject, func(label, _ string) bool { return label == "rule" || label == "severity" || label == "event" })
		return len(ofObject) > 0 && api.MatchLabels(labels, ofObject)
	case strings.HasSuffix(field, "nodes"):
		return target.kind == api.KindNode && api.MatchLabels(head.Labels, selector)
	}
	return target.kind == api.KindVM && api.MatchLabels(head.Labels, selector)
}

// findLinked adds the recently changed objects that are or were connected with the diagnosed one. The present state does not
// lead to a deleted record, or to a policy whose selector has lost the VM.
func (q *inquiry) findLinked(ctx context.Context, past Past) {
	if q.main.object == nil {
		return
	}
	since := q.anchor().Add(-window)
	parts, err := past.PartEdits(ctx, q.view, q.main.kind, q.main.object)
	if err != nil {
		q.miss("history")
	}
	for _, e := range parts {
		q.link(e.Kind, e.Key)
	}
	edits, err := past.Edits(ctx, since)
	if err != nil {
		q.miss("history")
	}
	q.addDeletedBackups(ctx, past, edits)
	for _, e := range edits {
		if e.Kind != api.KindBackup && q.concerns(e) {
			q.link(e.Kind, e.Key)
		}
	}
}

// link makes the changes of an object count, but not its failures.
func (q *inquiry) link(kind, key string) {
	s := q.known(kind, key)
	if s != nil && (s.linked || !s.neighbor) || q.linked == linkedMax {
		return
	}
	if s == nil {
		s = q.lookup(kind, key)
		if !sourceVisible(q.caller, q.view, s.source(authz.History)) {
			return
		}
		s.neighbor = true
		q.subjects = append(q.subjects, s)
	}
	s.linked = true
	s.distance = 1
	q.linked++
}

// concerns reports whether an edit of another object can affect the diagnosed one, or one of its parts.
func (q *inquiry) concerns(e Edit) bool {
	if deliversAlerts(e.Kind) && (deliversAlerts(q.main.kind) || q.main.kind == api.KindAlertRule) {
		return true
	}
	before := version{e.Kind, e.Before}
	after := version{e.Kind, e.After}
	for _, s := range q.subjects {
		if s != q.main && !s.part {
			continue
		}
		own := s.version()
		was := [2]bool{before.appliesTo(own), own.appliesTo(before)}
		is := [2]bool{after.appliesTo(own), own.appliesTo(after)}
		if e.Before != nil && was != is || is[0] && !isResource(e.Kind) {
			return true
		}
	}
	return false
}

// isResource reports whether the objects of a kind only use those that they name, and do not act on them.
func isResource(kind string) bool {
	return kind == api.KindVM || kind == api.KindVolume || kind == api.KindNode
}

func deliversAlerts(kind string) bool {
	return slices.Contains([]string{api.KindAlertRoute, api.KindReceiver, api.KindSilence, api.KindRotation, api.KindOnCallOverride}, kind)
}

// effect is a connection with another object that an edit has ended or begun.
type effect struct {
	other *subject
	text  string
	ended bool
}

// effects lists what an edit of s has done to its connections, as far as the caller may read the other objects.
func (q *inquiry) effects(s *subject, c Change) (all []effect) {
	before := version{s.kind, c.Before}
	after := version{s.kind, c.After}
	note := func(other *subject, from, to string, was, is bool) {
		if was == is || other.object.Head().Created > c.Index || !q.sees(other) {
			return
		}
		verb := " now applies to "
		if was {
			verb = " no longer applies to "
		}
		all = append(all, effect{other, from + verb + to, was})
	}
	others := []*subject{q.main}
	if s == q.main || s.part && !s.neighbor {
		others = q.selectors()
	} else if !isResource(s.kind) {
		note(q.main, "it", q.main.String(), before.appliesTo(q.main.version()), after.appliesTo(q.main.version()))
	}
	for _, other := range others {
		note(other, other.String(), "it", other.version().appliesTo(before), other.version().appliesTo(after))
	}
	return all
}

// selectors lists the policies, jobs and rules that select objects by their labels.
func (q *inquiry) selectors() []*subject {
	if q.selecting != nil {
		return q.selecting
	}
	for _, table := range fsm.Tables() {
		kind, _ := api.LookupKind(table.Kind())
		if len(kind.Selectors()) == 0 || isResource(kind.Name) {
			continue
		}
		for key := range table.After(q.view, "") {
			if !kind.TenantScope || q.main.tenant() == "" || strings.HasPrefix(key, q.main.tenant()+"/") {
				q.selecting = append(q.selecting, q.lookup(kind.Name, key))
			}
		}
	}
	return q.selecting
}

func withEffects(f api.DiagnosisFact, effects []effect) api.DiagnosisFact {
	for _, e := range effects[:min(len(effects), namedMax)] {
		f.Text += "; " + e.text
		f.Redacted += "; " + e.text
		f.Sources = append(f.Sources, e.other.source(""))
	}
	return f
}
