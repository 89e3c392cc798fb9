package secret

import (
	"encoding/json"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func targets(view *fsm.View, o api.Object) (all []service.Target) {
	hook := o.(*api.SecretHook)
	for secret := range fsm.Secrets.Prefix(view, hook.Tenant+"/") {
		if hook.URL != "" && hook.Wants(secret.Name) {
			all = append(all, reporting(&secret.Meta))
		}
	}
	for vm := range fsm.VMs.Prefix(view, hook.Tenant+"/") {
		if restarts(hook, vm) {
			all = append(all, restarting(vm))
		}
	}
	return all
}

func restarts(hook *api.SecretHook, vm *api.VM) bool {
	return hook.RestartVMs && slices.ContainsFunc(vm.SecretRefs(), func(ref api.SecretRef) bool { return hook.Wants(ref.Secret) })
}

func restarting(vm *api.VM) service.Target {
	return service.Target{Verb: authz.Restart, Kind: api.KindVM, Object: &vm.Meta}
}

// reporting is the webhook call, which has the name and the version of a secret.
func reporting(secret *api.Meta) service.Target {
	return service.Target{Verb: authz.Read, Kind: api.KindSecret, Object: secret, Mode: service.Unattended}
}

func unattended(o api.Object) string {
	if o.(*api.SecretHook).RestartVMs {
		return "it restarts no VMs"
	}
	return ""
}

// CheckTask refuses a task of a hook whose owner may not do it. Apply submits such tasks, and evaluates no roles.
func CheckTask(authority service.Authority, view *fsm.View, task *api.Task) error {
	switch {
	case task.Verb == api.TaskSecretHook:
		return checkCall(authority, view, task)
	case task.Verb == api.TaskRestart && fsm.IsHookTask(task):
		return checkRestart(authority, view, task)
	}
	return nil
}

func checkCall(authority service.Authority, view *fsm.View, task *api.Task) error {
	hook := fsm.SecretHooks.Get(view, task.Object)
	var args api.HookArgs
	if hook == nil || json.Unmarshal(task.Args, &args) != nil {
		return nil // the task's handler ends it
	}
	secret := &api.Meta{Tenant: hook.Tenant, Name: args.Secret}
	if stored := fsm.Secrets.Get(view, api.Key(hook.Tenant, args.Secret)); stored != nil {
		secret = &stored.Meta
	}
	if err := checkSigning(authority, view, hook); err != nil {
		return err
	}
	return check(authority, view, hook, reporting(secret))
}

// checkSigning refuses to sign with a secret that has become protected, unless the hook's owner may reveal it.
func checkSigning(authority service.Authority, view *fsm.View, hook *api.SecretHook) error {
	owner := service.OwnerOf(authority, view, api.KindSecretHook, hook)
	if owner == nil || hook.SignWith == "" || !fsm.IsProtectedSecret(view, api.Key(hook.Tenant, hook.SignWith)) {
		return nil
	}
	need := api.RequiredPermission{Verb: string(authz.Reveal), Kind: api.KindSecret, Tenant: hook.Tenant, Name: hook.SignWith}
	if owner.Caller.Require(need) == nil {
		return nil
	}
	return api.Errorf(api.CodeForbidden, "its owner %s may not reveal secret %s, which signs its calls", owner.Name,
		api.WrittenSecret(hook.SignWith)).On(api.KindSecretHook, api.Key(hook.Tenant, hook.Name)).
		Do("%s", service.TakeOverAdvice(api.KindSecretHook, hook))
}

// checkRestart permits a restart if the owner of any hook that asks for it may restart the VM.
func checkRestart(authority service.Authority, view *fsm.View, task *api.Task) (refusal error) {
	vm := fsm.VMs.Get(view, task.Object)
	if vm == nil {
		return nil
	}
	for hook := range fsm.SecretHooks.Prefix(view, vm.Tenant+"/") {
		if !restarts(hook, vm) {
			continue
		}
		refusal = check(authority, view, hook, restarting(vm))
		if refusal == nil {
			break
		}
	}
	return refusal
}

func check(authority service.Authority, view *fsm.View, hook *api.SecretHook, target service.Target) error {
	if err := service.OwnerOf(authority, view, api.KindSecretHook, hook).Check(target); err != nil {
		return api.AsError(err).On(api.KindSecretHook, api.Key(hook.Tenant, hook.Name)).
			Do("%s", service.TakeOverAdvice(api.KindSecretHook, hook))
	}
	return nil
}
