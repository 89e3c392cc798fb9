package service

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// Subjects lists the objects that a record acted on, without the rows that changed as a consequence. A record of requests that changed
// nothing has one for each request.
func Subjects(r *api.Record) (subjects []api.Subject) {
	if r.Access != nil {
		for i := range r.Access.Items {
			a := &r.Access.Items[i]
			subjects = append(subjects, newSubject(a.Kind, a.Object, a.Action()))
		}
		return subjects
	}
	if r.Code != "" {
		return refusedSubjects(r.Message)
	}
	return subjectsIn(meantRows(r.Op, rowsOf(r.Changes)))
}

// VisibleSubjects is Subjects for a reader who may see only some changes of the record. It reveals nothing that those do not.
func VisibleSubjects(r *api.Record, visible []api.Change) (subjects []api.Subject) {
	known := map[Ref]api.Subject{}
	for _, row := range rowsOf(visible) {
		if row.Action != "" || known[row.ref()].Action == "" {
			known[row.ref()] = row.Subject
		}
	}
	for _, s := range Subjects(r) {
		if seen, ok := known[Ref{Kind: s.Kind, Key: s.Key}]; ok {
			if s.Action != "" {
				s = seen
			}
			subjects = append(subjects, s)
		}
	}
	return subjects
}

// refusedSubjects reads api.Error.Where, which is all that a refused entry keeps of its object.
func refusedSubjects(where string) []api.Subject {
	object, _, _ := strings.Cut(where, " ")
	kind, key, _ := strings.Cut(object, "/")
	if _, known := api.LookupKind(kind); !known || key == "" {
		return nil
	}
	return []api.Subject{newSubject(kind, key, "")}
}

func newSubject(kind, key, action string) api.Subject {
	_, name := api.SplitKey(key)
	if kind == api.KindSecret {
		name = api.WrittenSecret(name)
	}
	return api.Subject{Kind: kind, Key: key, Name: name, Action: action}
}

// subjectRow is a changed row, with the object that it stands for.
type subjectRow struct {
	api.Subject
	table string // the row's own kind
	part  bool   // it belongs to a VM
}

func (r subjectRow) ref() Ref { return Ref{Kind: r.Kind, Key: r.Key} }

// rowFields are the fields by which rows of any kind refer to their objects. Other kinds may use these names with other types.
type rowFields struct {
	ID, Name, Tenant, Kind, Of, With, Object, Verb, VM, User, Job, Config string

	OwnerVM string `json:"owner_vm"`
}

// rowsOf joins the two changes of a rename, and omits rows that stand for no object.
func rowsOf(changes []api.Change) (rows []subjectRow) {
	byID := map[Ref]int{}
	for i := range changes {
		c := &changes[i]
		var fields rowFields
		if len(c.After) > 0 {
			_ = json.Unmarshal(c.After, &fields) // skips a field of another type
		} else {
			_ = json.Unmarshal(c.Before, &fields)
		}
		row := subjectRow{Subject: subjectOfRow(c, &fields), table: c.Kind, part: fields.OwnerVM != "" || fields.With != ""}
		if _, known := api.LookupKind(row.Kind); !known {
			continue
		}
		id := Ref{Kind: c.Kind, Key: cmp.Or(fields.ID, c.Key)}
		if at, twice := byID[id]; twice && row.Action != "" {
			rows[at] = joinRename(rows[at], row)
			continue
		}
		byID[id] = len(rows)
		rows = append(rows, row)
	}
	return rows
}

func joinRename(former, now subjectRow) subjectRow {
	if now.Action == "delete" {
		former, now = now, former
	}
	now.Action = api.ActionRename
	now.FormerName = former.Name
	return now
}

func subjectOfRow(c *api.Change, f *rowFields) api.Subject {
	switch c.Kind {
	case api.KindInstance:
		return newSubject(api.KindVM, f.VM, "")
	case api.KindReplica:
		return newSubject(f.Kind, f.Of, "")
	case api.KindTrash:
		return newSubject(f.Kind, api.Key(f.Tenant, f.Of), "")
	case api.KindSession:
		return newSubject(api.KindUser, f.User, "")
	case "credential", "sign_in", api.KindFactor:
		return newSubject(api.KindUser, c.Key, "")
	case "key_use":
		return newSubject(api.KindAPIKey, c.Key, "")
	case api.KindJobRun:
		return newSubject(api.KindJob, api.Key(f.Tenant, f.Job), "")
	case api.KindJobState, api.KindBackupStoreState:
		return newSubject(strings.TrimSuffix(c.Kind, "_state"), c.Key, "")
	case api.KindHostRollout, api.KindHostState, api.KindConfigVersion:
		return newSubject(api.KindHostConfig, cmp.Or(f.Config, c.Key), "")
	case api.KindTask:
		s := newSubject(cmp.Or(f.Kind, api.KindTask), f.Object, "")
		s.Task = f.Verb
		return s
	}
	return newSubject(c.Kind, c.Key, c.Action())
}

// meantRows picks the rows of the kind that an operation is named after, or else those that users declare, or else the first.
func meantRows(op string, rows []subjectRow) []subjectRow {
	kind, verb, _ := strings.Cut(op, ".")
	if verb == "restore" || kind == "import" {
		kind = api.KindVM
	}
	if op == "apply" {
		kind = api.KindApp // which declares the other rows
	}
	for _, meant := range []func(subjectRow) bool{
		func(r subjectRow) bool { return r.table == kind && r.Action == verb }, // not others that referred to a renamed or deleted one
		func(r subjectRow) bool { return r.table == kind && !r.part },
		func(r subjectRow) bool { return r.table == kind },
		func(r subjectRow) bool { return r.Kind == kind },
		func(r subjectRow) bool { return r.declared() && !r.part },
		subjectRow.declared,
	} {
		if found := slices.DeleteFunc(slices.Clone(rows), func(r subjectRow) bool { return !meant(r) }); len(found) > 0 {
			return found
		}
	}
	return rows[:min(len(rows), 1)]
}

func (r subjectRow) declared() bool {
	kind, _ := api.LookupKind(r.table)
	return kind.UserEdits
}

// subjectsIn lists each object once, VMs first.
func subjectsIn(rows []subjectRow) []api.Subject {
	var vms, others []api.Subject
	listed := map[Ref]bool{}
	for _, row := range rows {
		switch {
		case listed[row.ref()]:
		case row.Kind == api.KindVM:
			vms = append(vms, row.Subject)
		default:
			others = append(others, row.Subject)
		}
		listed[row.ref()] = true
	}
	return append(vms, others...)
}
