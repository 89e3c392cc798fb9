package secret

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// judgeHooks judges the last call and the last rolling restart of each hook. Without either, it has had nothing to do.
func judgeHooks(r *service.Report) {
	for hook := range fsm.SecretHooks.All(r.View) {
		key := api.Key(hook.Tenant, hook.Name)
		if last := lastTask(r.View, hook, api.TaskSecretHook); last != nil {
			c := r.Check(&hook.Meta, api.EventSecretHookFailed).At(last.ModifiedAt)
			if last.State == api.TaskDone {
				c.OK("the last call of secret hook %s succeeded", key)
			} else {
				c.Fail("the last call of secret hook %s failed", key).See("task show %s", last.Name)
				c.Manually("Repair the hook's endpoint. Then store the secret again, with the same value, which calls the hook.")
			}
		}
		if last := lastTask(r.View, hook, api.TaskSecretRestart); last != nil && fsm.RestartsInTurn(r.View, hook) {
			c := r.Check(&hook.Meta, api.EventSecretHookFailed).With("part", "restart").At(last.ModifiedAt)
			if last.State == api.TaskDone {
				c.OK("the last rolling restart of secret hook %s succeeded", key)
			} else {
				c.Fail("the last rolling restart of secret hook %s stopped early", key).See("task show %s", last.Name)
				c.Manually("Repair the VM or the value. Then store the secret again, which restarts its VMs.")
			}
		}
	}
}

func lastTask(view *fsm.View, hook *api.SecretHook, verb string) (last *api.Task) {
	for t := range fsm.Tasks.By(view, "object", api.KindSecretHook+"/"+api.Key(hook.Tenant, hook.Name)) {
		counts := t.Verb == verb && t.Ended() && t.State != api.TaskCancelled && t.Created > hook.Created
		if counts && (last == nil || t.Modified > last.Modified) {
			last = t
		}
	}
	return last
}

// judgeValues judges each value that an object of a kind reads from a secret store.
func judgeValues(r *service.Report, kind string) {
	uses := service.Shared(r, func(r *service.Report) []fsm.SecretUse { return fsm.ExternalSecretUses(r.View) })
	report := cmp.Or(r.Hosts[r.Status.Leader].Secrets, &service.SecretReport{})
	for _, use := range uses {
		if use.Kind != kind || kind == api.KindVM && fsm.WithholdsSecret(r.View, fsm.VMs.Get(r.View, use.ObjectKey()), referenceOf(use)) {
			continue
		}
		c := r.Check(use.Object, api.EventSecretUnavailable).With("secret", referenceOf(use))
		subject := "secret " + referenceOf(use) + " of " + userOf(use)
		problem, failed := report.Problems[use.Key]
		switch {
		case fsm.SecretStores.Get(r.View, use.Store) == nil:
			c.Fail("%s needs a secret store that this region lacks", subject).See("secret-store list")
			c.Manually("Create the secret store %s in this region.", use.Store)
		case problem.Outage:
			c.Unknown("%s cannot be checked while its store fails", subject).Because(api.KindSecretStore, use.Store)
		case failed:
			c.Fail("%s cannot be read: %s", subject, problem.Reason).At(report.At)
			c.Manually("Restore the value or its policy in Vault, or correct the reference. Until then, no node can read it again.")
		case report.Partial || use.Object.Modified > report.Index:
			c.Unknown("%s has not been checked yet", subject)
		default:
			c.OK("%s can be read", subject).At(report.At)
		}
	}
}
