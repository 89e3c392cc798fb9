package httpd

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/fielddiff"
)

// diff compares an object between two points.
func (x *exchange) diff(in *diffInput) error {
	res, key := x.past(&in.PastInput)
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	out := api.Diff{Kind: res.kind().Name, Key: key}
	if out.From, err = x.point(view, "from", in.From); err != nil {
		return err
	}
	if out.To, err = x.point(view, "to", in.To); err != nil {
		return err
	}
	before, err := x.rowAt(res, view, key, out.From)
	if err != nil {
		return err
	}
	after, err := x.rowAt(res, view, key, out.To)
	if err != nil {
		return err
	}
	if before == nil && after == nil {
		return api.Errorf(api.CodeNotFound, "did not exist at either point in time (revisions %d and %d)", out.From, out.To).On(out.Kind, key)
	}
	if out.Fields, err = x.changedFields(api.Change{Kind: out.Kind, Key: key, Before: before, After: after}); err != nil {
		return err
	}
	switch {
	case before == nil:
		out.Action = "create"
	case after == nil:
		out.Action = "delete"
	case len(out.Fields) == 0:
		out.Action = "none"
	default:
		out.Action = "update"
	}
	x.index(view.Index())
	return x.answer(http.StatusOK, out)
}

// bookkeeping are the fields that every write changes.
func bookkeeping(field string) bool {
	switch field {
	case "created", "created_at", "modified", "modified_at":
		return true
	}
	return false
}

// Fields lists what differs between two objects in JSON, in the order of the
// fields' names; an empty side lacks everything. The kernel's bookkeeping is
// left out.
func Fields(before, after json.RawMessage) ([]api.FieldChange, error) {
	was, err := fielddiff.Decode(before)
	if err != nil {
		return nil, err
	}
	is, err := fielddiff.Decode(after)
	if err != nil {
		return nil, err
	}
	out := append([]api.FieldChange{}, fielddiff.Rules{SplitValues: true}.Compare(was, is)...)
	if f := (api.FieldChange{Field: "standby", Before: standbyBlock(was), After: standbyBlock(is)}); !bytes.Equal(f.Before, f.After) {
		at, _ := slices.BinarySearchFunc(out, f, func(a, b api.FieldChange) int { return strings.Compare(a.Field, b.Field) })
		out = slices.Insert(out, at, f)
	}
	return slices.DeleteFunc(out, func(f api.FieldChange) bool { return bookkeeping(f.Field) }), nil
}

// standbyBlock stands for the block itself, because even an empty one differs from none.
func standbyBlock(object any) json.RawMessage {
	fields, _ := object.(map[string]any)
	if _, ok := fields["standby"].(map[string]any); ok {
		return json.RawMessage("{}")
	}
	return nil
}
