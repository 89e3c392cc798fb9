package client

import (
	"context"
	"net/url"
	"strconv"

	"github.com/debvisor/debvisor/api"
)

// ConditionQuery selects conditions. The zero value selects all that are failing or unknown.
type ConditionQuery struct {
	Tenant string // empty: every tenant, and the cluster's own objects
	Kind   string
	Name   string // needs Kind
	All    bool   // also those that are ok
}

// Conditions lists the conditions that the caller may read, worst first. It works without a quorum.
func (c *Client) Conditions(ctx context.Context, q ConditionQuery) ([]api.Condition, error) {
	query := url.Values{"all": {strconv.FormatBool(q.All)}}
	for name, value := range map[string]string{"tenant": q.Tenant, "kind": q.Kind, "name": q.Name} {
		if value != "" {
			query.Set(name, value)
		}
	}
	items, err := read[[]api.Condition](ctx, c, "/v1/conditions", query)
	if err != nil {
		return nil, err
	}
	return *items, nil
}
