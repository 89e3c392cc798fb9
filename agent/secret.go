package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// guestSeed is the configuration that a guest finds on an ISO, with the values of secrets, which are nowhere else.
type guestSeed struct {
	cloudInit     *api.CloudInit
	ovfProperties []api.OVFProperty
	versions      map[string]uint64 // of the secrets
}

func hasSeed(vm *api.VM) bool { return vm.CloudInit != nil || len(vm.OVFProperties) > 0 }

func (a *Agent) seedOf(ctx context.Context, vm *api.VM) (seed guestSeed, err error) {
	values := map[string]string{}
	read := func(secret string) (string, error) {
		if text, ok := values[secret]; ok {
			return text, nil
		}
		value, err := a.secretValue(ctx, vm, secret)
		if err != nil {
			return "", err
		}
		if seed.versions == nil {
			seed.versions = map[string]uint64{}
		}
		seed.versions[secret] = value.Version
		values[secret] = string(value.Value)
		return values[secret], nil
	}
	if vm.CloudInit == nil {
		seed.ovfProperties, err = vm.ResolvedOVFProperties(read)
	} else {
		var resolved api.CloudInit
		resolved, err = vm.ResolvedCloudInit(read)
		resolved.Hostname = orElse(resolved.Hostname, vm.Name)
		seed.cloudInit = &resolved
	}
	if _, waits := errors.AsType[*waitingError](err); waits {
		return guestSeed{}, &waitingError{err.Error()} // with the field
	}
	return seed, err
}

// secretValue is the value of a secret that a VM refers to, of the cluster or of
// a store outside of it.
func (a *Agent) secretValue(ctx context.Context, vm *api.VM, secret string) (plugins.SecretValue, error) {
	if at, stored := api.AsStoredSecret(secret); stored {
		return a.storedValue(ctx, vm, secret, at)
	}
	written := api.WrittenSecret(secret)
	if fsm.Secrets.Get(a.view(), api.Key(vm.Tenant, secret)) == nil {
		return plugins.SecretValue{}, &waitingError{fmt.Sprintf("secret %s does not exist; create it: debvisor secret put %s", written, written)}
	}
	if a.config.Sealed == nil {
		return plugins.SecretValue{}, api.Errorf(api.CodeUnavailable, "this node cannot read secrets")
	}
	value, err := a.config.Sealed.Read(ctx, plugins.SecretPlace{Tenant: vm.Tenant, Path: written, VM: vm.ID})
	if err != nil {
		return plugins.SecretValue{}, &waitingError{fmt.Sprintf("secret %s is unavailable: %v", written, err)}
	}
	return value, nil
}

// changedSecrets tells which secrets have another value than the guest's seed.
func (a *Agent) changedSecrets(s *sight) []string {
	one, ok := a.records.find(s.id)
	if !ok {
		return nil
	}
	var out []string
	for _, name := range slices.Sorted(maps.Keys(one.Secrets)) {
		version, known := a.secrets.version(s.vm.Tenant, name)
		if row := fsm.Secrets.Get(s.view, api.Key(s.vm.Tenant, name)); row != nil {
			version, known = row.Version, true
		}
		if known && version != one.Secrets[name] {
			out = append(out, fmt.Sprintf("secret %s has changed; the cloud-init drive gets it at the next start", api.WrittenSecret(name)))
		}
	}
	return out
}
