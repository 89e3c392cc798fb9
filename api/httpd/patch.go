package httpd

import (
	"cmp"
	"encoding/json"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

const (
	mergePatchMedia = "application/merge-patch+json"
	// A patch without a revision is applied again when another change overtakes it. Each attempt is another entry,
	// so it gets patchRetryID added to its request ID.
	patchAttemptsMax = 8
	patchRetryID     = "~"
)

// PatchOptions are the parameters of a PATCH.
type PatchOptions struct {
	WriteOptions
	Name    string `path:"name" maxLength:"63" doc:"name of the object"`
	IfMatch string `header:"If-Match" maxLength:"32" doc:"ETag of the revision to change; default: the current one"`
}

type tenantPatchInput struct {
	PatchOptions
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the object; default: default"`
}

func (s *Server) registerPatch(res resourceOf, right authz.Right) error {
	k := res.kind()
	r := route{method: http.MethodPatch, path: "/v1/" + k.Plural + "/{name}", right: right, change: true,
		body: map[string]any{}, bytes: ObjectBytesMax, answer: res.zero(), summary: "Change fields of an object of kind " + k.Name,
		about: "The body is a JSON merge patch (RFC 7396): null removes a field, and an array replaces the whole array. " +
			"The read permission is also required."}
	if k.TenantScope {
		return handle(s, r, func(x *exchange, in *tenantPatchInput) error { return x.patch(res, &in.PatchOptions) })
	}
	return handle(s, r, func(x *exchange, in *PatchOptions) error { return x.patch(res, in) })
}

// patch merges the body into the stored object, and stores the result as a PUT of that revision would.
func (x *exchange) patch(res resourceOf, in *PatchOptions) error {
	raw, err := x.body()
	if err != nil {
		return err
	}
	if raw == nil {
		return api.Errorf(api.CodeInvalid, "the body is missing").Allow("a JSON object with the fields to change")
	}
	given, err := res.decode(raw) // the merge would hide an unknown field that is null
	if err != nil {
		return err
	}
	put := &putInput{WriteOptions: in.WriteOptions, Name: in.Name}
	if in.IfMatch != "*" {
		put.IfMatch = in.IfMatch
	}
	wanted, err := x.wanted(put, given.Head())
	if err != nil {
		return err
	}
	key := res.kind().Key(x.tenant, in.Name)
	for attempt := 1; ; attempt++ {
		base, revision, err := x.patchBase(res, key, in)
		if err != nil {
			return err
		}
		entry, _, err := x.putEntry(res, mergePatch(base, raw), x.settle(res.kind(), in.Name, x.tenant, func(m *api.Meta) error {
			m.Modified = cmp.Or(wanted, revision)
			return x.mayStore(res, put, m)
		}))
		if err != nil {
			return err
		}
		if wanted > revision { // it may exist by the time of Apply, and would be replaced with older content
			return api.Errorf(api.CodeConflict, "is at revision %d, not %d", revision, wanted).On(res.kind().Name, key).Do("read it again")
		}
		err = x.change(in.Plan, entry, func(out fsm.Outcome) error { return x.stored(http.StatusOK, res, key, out) })
		if err == nil || api.CodeOf(err) != api.CodeConflict || wanted != 0 || attempt == patchAttemptsMax {
			return err
		}
		view, failed := x.barrier(ReadOptions{}) // a follower learns of a refusal before it applies what caused it
		if failed != nil {
			return failed
		}
		if head := res.head(view, key); head == nil || head.Modified == revision {
			return err
		}
		x.requestID += patchRetryID
	}
}

// patchBase is the object to patch, with its revision.
func (x *exchange) patchBase(res resourceOf, key string, in *PatchOptions) (json.RawMessage, uint64, error) {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return nil, 0, err
	}
	kind, row := res.kind().Name, res.row(view, key)
	if err := x.mayReadToPatch(in.Name); err != nil {
		return nil, 0, err
	}
	if row == nil {
		return nil, 0, api.Errorf(api.CodeNotFound, "does not exist").On(kind, key)
	}
	if x.idempotent && !in.Plan && x.s.cfg.Cluster.State().Remembers(in.IdempotencyKey) {
		if row, err = x.baseOfRetry(kind, key, in.IdempotencyKey, row); err != nil {
			return nil, 0, err
		}
	}
	var head api.Meta
	err = json.Unmarshal(row, &head)
	return res.show(row), head.Modified, err
}

// baseOfRetry sets the request ID of a client's retry, and returns its base. After a success, these are the same as then, so
// that it builds the same entry, which Apply recognizes. After refusals, it is a new attempt on the current object.
func (x *exchange) baseOfRetry(kind, key, id string, current json.RawMessage) (json.RawMessage, error) {
	state := x.s.cfg.Cluster.State()
	for x.requestID = id; state.Remembers(x.requestID) && !state.CarriedOut(x.requestID); {
		switch {
		case state.Remembers(x.requestID + overtakenID):
			x.requestID += overtakenID
		case len(x.requestID) < len(id)+patchAttemptsMax:
			x.requestID += patchRetryID
		default:
			return nil, api.Errorf(api.CodeConflict, "this patch was refused too often").On(kind, key).Do("use another Idempotency-Key")
		}
	}
	if !state.CarriedOut(x.requestID) {
		return current, nil
	}
	records, err := x.s.cfg.Journal.History(x.ctx(), kind, key, 0, HistoryDefault)
	for _, r := range records {
		for _, c := range r.Changes {
			if r.RequestID == x.requestID && r.By == x.who.by && c.Kind == kind && c.Key == key && len(c.Before) > 0 {
				return c.Before, nil
			}
		}
	}
	return current, err
}

// mayReadToPatch checks the read permission, because the response shows fields that the caller did not send.
func (x *exchange) mayReadToPatch(name string) error {
	reading, route := *x, *x.route
	route.change, reading.route = false, &route // a dry run needs the permission too
	return reading.mayDo(authz.Read, name, nil)
}

// mergePatch implements RFC 7396 for valid JSON. Values that the patch does not name keep their encoding.
func mergePatch(target, patch json.RawMessage) json.RawMessage {
	var fields, changes map[string]json.RawMessage
	if json.Unmarshal(patch, &changes) != nil || changes == nil {
		return patch
	}
	if json.Unmarshal(target, &fields) != nil || fields == nil {
		fields = map[string]json.RawMessage{}
	}
	for name, value := range changes {
		if string(value) == "null" {
			delete(fields, name)
		} else {
			fields[name] = mergePatch(fields[name], value)
		}
	}
	merged, _ := json.Marshal(fields) // valid JSON always encodes
	return merged
}
