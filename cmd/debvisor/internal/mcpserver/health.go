package mcpserver

import (
	"context"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// kindCluster stands for the whole cluster, which is not a stored object.
const kindCluster = "cluster"

type healthInput struct {
	Kind   string `json:"kind,omitempty" jsonschema:"only objects of this kind, e.g. vm or node"`
	Name   string `json:"name,omitempty" jsonschema:"only this object, also with its passing checks; needs kind"`
	Tenant string `json:"tenant,omitempty" jsonschema:"only objects of this tenant"`
	Limit  int    `json:"limit,omitempty" jsonschema:"size of the page; default 20, at most 100"`
	Offset uint   `json:"offset,omitempty" jsonschema:"the field next of the previous page"`
}

func (s *server) health(ctx context.Context, in healthInput) (any, error) {
	query, err := s.conditionQuery(in)
	if err != nil {
		return nil, err
	}
	all, err := s.Client.Conditions(ctx, query)
	if err != nil {
		return nil, err
	}
	counts := map[string]int{}
	for i := range all {
		counts[all[i].State]++
		all[i].Advice.Action = nil // no tool can send it
		all[i].Advice.Parts = nil
	}
	rest := all[min(in.Offset, uint(len(all))):]
	return fitting(min(len(rest), pageSize(in.Limit)), func(count int) (any, error) {
		page := map[string]any{"failing": counts[api.ConditionFailing], "unknown": counts[api.ConditionUnknown],
			"items": rest[:count]}
		if count < len(rest) {
			page["next"] = len(all) - len(rest) + count
		}
		return page, nil
	})
}

func (s *server) conditionQuery(in healthInput) (client.ConditionQuery, error) {
	tenant := strings.TrimPrefix(in.Tenant, "*")
	switch {
	case in.Kind == "" && in.Name == "", strings.EqualFold(in.Kind, kindCluster):
		return client.ConditionQuery{Tenant: tenant}, nil
	case in.Name == "":
		kind, _, err := s.scope(in.Kind, tenant)
		if !kind.TenantScope {
			tenant = ""
		}
		return client.ConditionQuery{Kind: kind.Name, Tenant: tenant}, err
	}
	object := objectInput{Kind: in.Kind, Name: in.Name, Tenant: tenant}
	err := s.resolve(&object)
	return client.ConditionQuery{Kind: object.Kind, Name: object.Name, Tenant: object.Tenant, All: true}, err
}
