package fsm

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// SecretHooks is the table of api.SecretHook.
var SecretHooks = table[api.SecretHook](api.KindSecretHook,
	refers("sign_with", api.KindSecret, func(h *api.SecretHook) []string { return keyIn(h.Tenant, h.SignWith) }),
	inUseText[api.SecretHook]("is what the calls of secret hook %s are signed with", always("change or delete the hook first")))

func secretHookService() service {
	return service{tables: []anyTable{SecretHooks}, rules: map[string]any{api.KindSecretHook: rule[api.SecretHook](checkSecretHook)}}
}

// checkSecretHook is the rule of hooks: what signs their calls exists.
func checkSecretHook(tx *Tx, before, after *api.SecretHook) *api.Error {
	if after == nil {
		return nil
	}
	if err := wantTenant(tx, after.Tenant); err != nil {
		return err
	}
	if tx.ClusterVersion() < Version7 && !RestartsInTurn(tx, after) {
		after.OneAtATime = nil // older releases store no false
	}
	if after.SignWith != "" && lacksSecret(tx, api.Key(after.Tenant, after.SignWith)) {
		return missing("sign_with", api.KindSecret, api.WrittenSecret(after.SignWith)).Do("put one there first: debvisor secret put %s", api.WrittenSecret(after.SignWith))
	}
	if before == nil && len(hooksOf(tx, after.Tenant)) >= api.SecretHooksMax {
		return api.Errorf(api.CodeLimit, "tenant %s has %d hooks", after.Tenant, api.SecretHooksMax).Allow("at most %d", api.SecretHooksMax)
	}
	return nil
}

// RestartsInTurn reports whether a hook restarts its VMs one at a time. That is the default from cluster version 7.
func RestartsInTurn(r Reader, h *api.SecretHook) bool {
	if h.OneAtATime == nil {
		return h.RestartVMs && r.ClusterVersion() >= Version7
	}
	return *h.OneAtATime
}

func hooksOf(tx *Tx, tenant string) []*api.SecretHook {
	return slices.Collect(SecretHooks.Prefix(tx, tenant+"/"))
}

// followSecret asks for what follows when a secret got another value, in the same
// entry: no crash can come between them. One that cannot be asked for refuses the
// value. fresh is the ID of a VM that has started with it already; empty: of none.
func followSecret(tx *Tx, tenant, secret string, version uint64, fresh string) *api.Error {
	args, err := json.Marshal(api.HookArgs{Secret: secret, Version: version}) // #nosec G117 -- the name of a secret, not its value
	if err != nil {
		panic("encode arguments of a task: " + err.Error()) // a type that cannot be encoded: a bug
	}
	var follow []TaskSubmit
	var rolling *api.SecretHook // takes precedence over hooks that restart all VMs at once
	restart := false
	for _, h := range hooksOf(tx, tenant) {
		if !h.Wants(secret) {
			continue
		}
		restart = restart || h.RestartVMs
		if RestartsInTurn(tx, h) && rolling == nil {
			rolling = h
		}
		if h.URL != "" {
			follow = append(follow, TaskSubmit{Verb: api.TaskSecretHook, Kind: api.KindSecretHook, Object: api.Key(tenant, h.Name), Args: args})
		}
	}
	if rolling != nil {
		follow = append(follow, TaskSubmit{Verb: api.TaskSecretRestart, Kind: api.KindSecretHook,
			Object: keyOf(&rolling.Meta), Args: encodeArgs(api.HookRestartArgs{Secret: secret, Skip: fresh})})
	} else if restart {
		for _, vm := range referrers(tx, tenant, secret) {
			if key := api.Key(vm.Tenant, vm.Name); vm.On() && vm.ID != fresh && !restarts(tx, key) {
				follow = append(follow, TaskSubmit{Verb: api.TaskRestart, Kind: api.KindVM, Object: key})
			}
		}
	}
	number := 0
	for _, task := range follow {
		for task.Name = ""; task.Name == "" || Tasks.Get(tx, task.Name) != nil; number++ { // an entry may change several
			task.Name = fmt.Sprintf("%s%d-%d", hookTaskPrefix, tx.Index, number)
		}
		if _, err := submitTask(tx, task); err != nil {
			return err
		}
	}
	return nil
}

const hookTaskPrefix = "hook-"

// IsHookTask reports whether a secret hook submitted a task. Users cannot choose the names of tasks.
func IsHookTask(t *api.Task) bool { return strings.HasPrefix(t.Name, hookTaskPrefix) }

// referrers are the VMs of a tenant that refer to a secret, of the cluster or of a store.
func referrers(r Reader, tenant, secret string) []*api.VM {
	at, stored := api.AsStoredSecret(secret)
	if !stored {
		return slices.Collect(VMs.By(r, "secret", api.Key(tenant, secret)))
	}
	return slices.DeleteFunc(slices.Collect(VMs.By(r, "secret_store", at.Store)), func(vm *api.VM) bool {
		return vm.Tenant != tenant || !refersTo(vm, secret)
	})
}

// storedVersions is what a node says of the values in stores that the VM refers to.
func storedVersions(vm *api.VM, said map[string]uint64) map[string]uint64 {
	var out map[string]uint64
	for _, r := range vm.SecretRefs() {
		if _, stored := api.AsStoredSecret(r.Secret); !stored || said[r.Secret] == 0 {
			continue
		}
		if out == nil {
			out = map[string]uint64{}
		}
		out[r.Secret] = said[r.Secret]
	}
	return out
}

// followStored asks for what follows when a value in a store outside was replaced: once,
// by the first node that saw it. Nobody can refuse such a value: what cannot be asked for,
// since the cluster has as many tasks as it takes, does not follow. fresh: the VM has
// started since its node told of it last.
func followStored(tx *Tx, vm *api.VM, seen map[string]uint64, fresh bool) {
	started := ""
	if fresh {
		started = vm.ID
	}
	for _, secret := range slices.Sorted(maps.Keys(seen)) {
		known := reportedVersion(tx, vm.Tenant, secret)
		if known != 0 && seen[secret] > known {
			_ = followSecret(tx, vm.Tenant, secret, seen[secret], started)
		}
	}
}

// reportedVersion is the newest version of a value in a store that the node of any VM has reported; 0: none.
func reportedVersion(r Reader, tenant, secret string) (known uint64) {
	for _, vm := range referrers(r, tenant, secret) {
		if i := Instances.Get(r, vm.ID); i != nil {
			known = max(known, i.StoredSecrets[secret])
		}
	}
	return known
}

// RollingRestartVMs lists the VMs of a task of verb api.TaskSecretRestart, in the order of their names.
func RollingRestartVMs(r Reader, t *api.Task) []*api.VM {
	var args api.HookRestartArgs
	_ = json.Unmarshal(t.Args, &args) // Apply has encoded them
	return slices.DeleteFunc(referrers(r, t.Tenant, args.Secret), func(vm *api.VM) bool {
		return !vm.On() || vm.ID == args.Skip || vm.Created > t.Created
	})
}

// RollingRestartTask names the restart of one of those VMs, so that a new leader does not repeat it.
func RollingRestartTask(t *api.Task, vm *api.VM) string { return t.Name + "-" + vm.ID }

// restarts reports whether a VM will be restarted anyway.
func restarts(tx *Tx, key string) bool {
	for t := range Tasks.By(tx, "object", api.KindVM+"/"+key) {
		if t.Verb == api.TaskRestart && t.State == api.TaskPending {
			return true
		}
	}
	return false
}
