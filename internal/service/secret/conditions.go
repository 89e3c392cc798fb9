package secret

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// judgeHooks judges the last call of each hook. A hook without a call on record has had nothing to do.
func judgeHooks(r *service.Report) {
	for hook := range fsm.SecretHooks.All(r.View) {
		key := api.Key(hook.Tenant, hook.Name)
		var last *api.Task
		for t := range fsm.Tasks.By(r.View, "object", api.KindSecretHook+"/"+key) {
			if t.Ended() && t.State != api.TaskCancelled && t.Created > hook.Created && (last == nil || t.Modified > last.Modified) {
				last = t
			}
		}
		if last == nil {
			continue
		}
		c := r.Check(&hook.Meta, api.EventSecretHookFailed).At(last.ModifiedAt)
		if last.State == api.TaskDone {
			c.OK("the last call of secret hook %s succeeded", key)
		} else {
			c.Fail("the last call of secret hook %s failed", key).See("task show %s", last.Name)
			c.Manually("Repair the hook's endpoint. Then store the secret again, with the same value, which calls the hook.")
		}
	}
}
