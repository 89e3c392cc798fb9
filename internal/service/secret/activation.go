package secret

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

// noteRollingHooks names the hooks that restart one VM at a time once an upgrade is activated.
func (p *planner) noteRollingHooks() {
	if p.Before.ClusterVersion() >= fsm.Version7 || p.After.ClusterVersion() < fsm.Version7 {
		return
	}
	for hook := range fsm.SecretHooks.All(p.After) {
		key := api.Key(hook.Tenant, hook.Name)
		if !fsm.RestartsInTurn(p.Before, hook) && fsm.RestartsInTurn(p.After, hook) && p.caller.Sees(api.KindSecretHook, key) {
			note := plannote.Warning("rolling_restart", "secret hook %s will restart one VM at a time", key).On(api.KindSecretHook, key)
			p.Add(plannote.Advise(note, "; to restart all at once, then run: ",
				cmdline.New("secret-hook set %s --one-at-a-time=false", hook.Name).In(hook.Tenant)))
		}
	}
}
