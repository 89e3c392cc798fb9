package compare

import (
	"encoding/json"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/confidential"
	"github.com/debvisor/debvisor/internal/service"
)

const bodyBytesMax = 2 << 20

type kindInput struct {
	Kind string `path:"kind" maxLength:"32" doc:"kind of the objects, e.g. vm"`
}

// Service has the route.
func Service() service.Service {
	route := service.Route{Method: http.MethodPost, Path: "/v1/compare/{kind}",
		Right: authz.Right{Verb: authz.Read, Kind: authz.KindSchema, Scope: authz.ScopeSelf}, // the handler asks for each object
		Body:  api.ObjectList{}, BodyBytes: bodyBytesMax, Answer: api.ObjectList{},
		Summary: "Compare confidential values with the stored ones",
		Description: "Returns the stored objects that have the names of the given ones. Of their confidential values, they have only those " +
			"that the request has too. It omits the objects that the caller may not read and plan."}
	return service.Service{Routes: []service.Route{service.Handle(route, compare)}}
}

func compare(r service.Request, in *kindInput) error {
	kind, known := api.LookupKind(in.Kind)
	if !known || !kind.UserEdits || !confidential.Declared(kind.Name) {
		return api.Invalid("kind", "has no confidential values").Allow("a kind that files can declare with such values, e.g. vm or job")
	}
	var body api.ObjectList
	if err := r.Decode(&body); err != nil {
		return err
	}
	view, err := r.Read()
	if err != nil {
		return err
	}
	out := api.ObjectList{Items: []json.RawMessage{}}
	seen := map[string]bool{}
	for i, item := range body.Items {
		given := kind.New()
		if json.Unmarshal(item, given) != nil {
			return api.Invalid("items", "item %d is not a %s", i, kind.Name)
		}
		key := kind.Key(given.Head().Tenant, given.Head().Name)
		if seen[key] { // so that a request has one guess for each value
			return api.Invalid("items", "item %d has the name of an earlier one", i)
		}
		seen[key] = true
		stored := fsm.ObjectOf(view, kind.Name, key)
		if stored == nil || !r.Sees(kind.Name, key) || !r.Decide(authz.Plan, kind.Name, stored.Head()).Allowed {
			continue
		}
		row, _ := json.Marshal(stored) // objects always encode
		known, _ := json.Marshal(given)
		out.Items = append(out.Items, confidential.HideUnknown(kind.Name, row, known))
	}
	return r.Answer(out)
}
