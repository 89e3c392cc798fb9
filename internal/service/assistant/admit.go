package assistant

import (
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/assistant/chat"
)

// admit reserves the assistant block for admins, because it decides where the facts of all tenants go.
func admit(c service.Caller, _ *fsm.View, before, after api.Object) error {
	stored, _ := before.(*api.MonitoringConfig)
	if !addedOrChanged(stored.WithDefaults().Assistant, after.(*api.MonitoringConfig).Assistant) || isAdmin(c) {
		return nil
	}
	refusal := api.Errorf(api.CodeForbidden, "only a cluster admin can add or change the language model")
	refusal.Field = "assistant"
	return refusal.On(api.KindMonitoringConfig, api.ConfigName).Do("leave the assistant block unchanged, or ask an admin")
}

// isAdmin asks for a permission that no other role can grant.
func isAdmin(c service.Caller) bool {
	return !c.TenantBound() && c.Require(api.RequiredPermission{Verb: string(authz.Update), Kind: api.KindRole}) == nil
}

func addedOrChanged(before, after *api.Assistant) bool {
	return after != nil && (before == nil || *before != *after)
}

func planNotes(_ service.Caller, plan *service.Plan) error {
	after := fsm.Monitoring(plan.After).Assistant
	if !addedOrChanged(fsm.Monitoring(plan.Before).Assistant, after) {
		return nil
	}
	endpoint := chat.Endpoint(after.URL)
	plan.Add(plannote.Warning("assistant_data",
		"when a user asks the model, the facts of that diagnosis are sent to %s: the names, labels, addresses, sizes, "+
			"errors, changes and metrics of objects, but no secrets, cloud-init data, command output or user names", endpoint))
	if !strings.HasPrefix(strings.ToLower(endpoint), "https:") {
		plan.Add(plannote.Warning("assistant_unencrypted", "requests to the model are not encrypted"))
	}
	return nil
}
