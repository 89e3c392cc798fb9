package secret

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// planCheckTimeout is how long one plan waits for secret stores.
const planCheckTimeout = 5 * time.Second

type planner struct {
	*service.Plan
	caller  service.Caller
	backend Backend // nil without a daemon
}

func planNotes(c service.Caller, plan *service.Plan) error {
	ctx, cancel := context.WithTimeout(c.Context(), planCheckTimeout)
	defer cancel()
	p := planner{Plan: plan, caller: c}
	p.backend, _ = service.Backend[Backend](c)
	p.noteRestarts(ctx)
	p.noteClusterShutdown(ctx)
	p.noteDeletions()
	p.noteRotations()
	p.noteWithheld()
	p.noteRollingHooks()
	p.checkSeeds(ctx)
	had := map[[2]string]bool{} // by the ID of an object: its references and its dependencies
	for _, use := range fsm.ExternalSecretUses(plan.Before) {
		had[[2]string{use.Object.ID, use.Key}] = true
		for _, risk := range dependencies(plan.Before, use) {
			had[[2]string{use.Object.ID, use.Store + risk}] = true
		}
	}
	for _, use := range fsm.ExternalSecretUses(plan.After) {
		if !had[[2]string{use.Object.ID, use.Key}] {
			p.checkReference(ctx, use)
		}
		for _, risk := range dependencies(plan.After, use) {
			if !had[[2]string{use.Object.ID, use.Store + risk}] && c.Decide(authz.Read, use.Kind, use.Object).Allowed {
				p.Add(plannote.Warning("secret_dependency", "%s depends on secret store %s: while that is sealed or unreachable, %s",
					userOf(use), use.Store, risk).On(use.Kind, service.RefOf(use.Kind, use.Object).Key))
			}
		}
	}
	return nil
}

// noteDeletions covers the references that do not prevent the deletion of a secret.
func (p planner) noteDeletions() {
	var used map[string]bool
	for _, c := range p.Changes {
		if c.Kind != api.KindSecret || fsm.Secrets.Get(p.After, c.Key) != nil {
			continue
		}
		if used == nil {
			used = usedSecrets(p.After)
		}
		if used[c.Key] {
			_, name := api.SplitKey(c.Key)
			p.Add(plannote.Warning("secret_needed", "a VM in the trash, a snapshot or a backup refers to secret %s, and cannot be "+
				"restored with its settings until the secret exists again", api.WrittenSecret(name)).On(c.Kind, c.Key))
		}
	}
}

// checkSeeds finds a new reference to a value that its VM cannot use.
func (p planner) checkSeeds(ctx context.Context) {
	for _, c := range p.Changes {
		vm := fsm.VMs.Get(p.After, c.Key)
		if c.Kind != api.KindVM || vm == nil || p.backend == nil {
			continue
		}
		if was := fsm.VMs.Get(p.Before, c.Key); was != nil && was.OS == vm.OS && slices.Equal(was.SecretRefs(), vm.SecretRefs()) {
			continue
		}
		problem, err := p.backend.CheckValues(ctx, vm)
		if err != nil || problem == "" { // its start reports what cannot be checked now
			continue
		}
		outcome := "cannot start"
		if fsm.IgnoresSeedValues(p.After, vm) {
			outcome = "starts without a value"
		}
		p.Add(plannote.Warning("secret_unusable", "vm %s %s: %s", vm.Name, outcome, problem).On(c.Kind, c.Key))
	}
}

// checkReference never contacts a store that is not saved yet, which would send a credential to an unapproved address.
func (p planner) checkReference(ctx context.Context, use fsm.SecretUse) {
	tenant, reference := api.SplitKey(use.Key)
	mayReveal := p.caller.Decide(authz.Reveal, api.KindSecret, &api.Meta{Tenant: tenant, Name: reference}).Allowed
	if p.backend == nil || !mayReveal {
		return
	}
	if fsm.SecretStores.Get(p.Before, use.Store) != fsm.SecretStores.Get(p.After, use.Store) {
		p.Add(plannote.Info("secret_unchecked", "values in secret store %s can be checked only after it is saved[[: %s]]", use.Store,
			cmdline.New("secret-store test %s", use.Store)))
		return
	}
	problem, err := p.backend.CheckSecret(ctx, use.Key)
	if err != nil {
		p.Add(plannote.Warning("secret_unchecked", "values in secret store %s were not checked: %v", use.Store, err))
	} else if problem.Reason != "" {
		p.Add(plannote.Warning("secret_unreadable", "secret %s of %s cannot be read: %s", reference, userOf(use), problem.Reason).
			On(use.Kind, service.RefOf(use.Kind, use.Object).Key))
	}
}

// outageRisks says what a kind cannot do without its secret, if the recovery from an outage needs that.
var outageRisks = map[string]string{
	api.KindBoard:        "fencing through this BMC fails, which can block a failover",
	api.KindBackupStore:  "backups and restores fail; keep a copy of the credential for a recovery",
	api.KindRecoveryPlan: "the hook of a failover fails; each target region needs a store of that name",
	api.KindReceiver:     "it sends no alerts, not even about that outage",
	api.KindLDAP:         "its users cannot sign in; keep a local administrator",
	api.KindOIDC:         "its users cannot sign in; keep a local administrator",
	api.KindDNSZone:      "a restarted node cannot serve zone transfers or updates with that key",
	api.KindHostNetwork:  "a new passphrase cannot be applied",
}

// dependencies lists the parts of recovery and fencing that need the store of a value.
func dependencies(view *fsm.View, use fsm.SecretUse) (risks []string) {
	if risk := outageRisks[use.Kind]; risk != "" {
		return []string{risk}
	}
	if use.Kind != api.KindVM {
		return nil
	}
	vm := fsm.VMs.Get(view, use.ObjectKey())
	if cmp.Or(vm.HA, api.HANone) != api.HANone || vm.Standby != nil {
		risks = append(risks, "it cannot start after a failover")
	}
	for plan := range fsm.RecoveryPlans.Prefix(view, vm.Tenant+"/") {
		if plan.Covers(vm) {
			return append(risks, "its recovery in another region fails; that region needs a store of that name")
		}
	}
	return risks
}

// noteRestarts describes the new tasks that stop VMs in order to start them again.
func (p planner) noteRestarts(ctx context.Context) {
	for _, change := range p.Changes {
		task := fsm.Tasks.Get(p.After, change.Key)
		if change.Kind != api.KindTask || len(change.Before) > 0 || task == nil {
			continue
		}
		switch task.Verb {
		case api.TaskSecretRestart:
			for _, vm := range fsm.RollingRestartVMs(p.After, task) {
				if p.caller.Sees(api.KindVM, api.Key(vm.Tenant, vm.Name)) {
					p.Add(plannote.Info("secret_hook", "a secret hook restarts vm %s, one VM at a time", vm.Name).
						On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
				}
			}
		case api.TaskRestart, api.TaskDrill, api.TaskStandbyPromote, api.TaskSnapshotRevert:
			p.noteRestart(ctx, task)
		case api.TaskMigrate, api.TaskDrain:
			p.noteMigrations(ctx)
		}
	}
}

func (p planner) noteRestart(ctx context.Context, task *api.Task) {
	vm := fsm.VMs.Get(p.After, task.Object)
	if vm == nil || !vm.On() || !p.caller.Sees(api.KindVM, task.Object) {
		return
	}
	if fsm.IsHookTask(task) {
		p.Add(plannote.Info("secret_hook", "a secret hook restarts vm %s", vm.Name).On(api.KindVM, task.Object))
	}
	p.checkStart(ctx, vm, "")
}

// noteMigrations checks the VMs that migrate, because the target builds their cloud-init drives again.
func (p planner) noteMigrations(ctx context.Context) {
	for _, placement := range p.Placements {
		p.checkStart(ctx, fsm.VMs.Get(p.After, placement.VM), "cannot migrate, and ")
	}
}

func (p planner) noteClusterShutdown(ctx context.Context) {
	if fsm.ActiveClusterShutdown(p.Before) != nil || fsm.ActiveClusterShutdown(p.After) == nil {
		return
	}
	for _, vm := range fsm.GuestsToStop(p.Before) {
		p.checkStart(ctx, vm, "")
	}
}

// checkStart warns if a VM that is on lacks a value. The warning begins with the prefix.
func (p planner) checkStart(ctx context.Context, vm *api.VM, prefix string) {
	if p.backend == nil || vm == nil || !vm.On() || !p.caller.Sees(api.KindVM, api.Key(vm.Tenant, vm.Name)) {
		return
	}
	if err := CheckVM(ctx, p.backend, p.After, vm); api.CodeOf(err) == api.CodeConflict {
		p.Add(plannote.Warning("secret_unreadable", "vm %s %s%s", vm.Name, prefix, api.AsError(err).Message).
			On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
	}
}
