package copies

import (
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

func recoverVM(request service.Request, in *recoverInput) error {
	var args api.RecoverVMArgs
	if err := request.Decode(&args); err != nil {
		return err
	}
	view, err := request.Read()
	if err != nil {
		return err
	}
	vm := fsm.VMs.Get(view, api.Key(request.Tenant(), in.Name))
	if vm == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVM, api.Key(request.Tenant(), in.Name)).
			Do("a deleted VM returns [[with trash restore or backup restore; see: %s|from the trash or from a backup]]",
				cmdline.New("vm copies --unowned").In(request.Tenant()))
	}
	if args.Pool != "" && fsm.Pools.Get(view, args.Pool) == nil {
		return api.Invalid("pool", "pool %q does not exist", api.CleanText(args.Pool, api.NameLengthMax)).
			Do("[[see: %s]]", cmdline.New("pool list"))
	}
	r, err := choose(request, view, vm, args)
	if err != nil {
		return err
	}
	if err := r.recreateDeclared(request); err != nil {
		return err
	}
	if call, ok := r.wholeVMCall(); ok {
		call.RequestID = in.IdempotencyKey
		return r.send(request, call, in.Plan)
	}
	return r.restoreDisks(request, in.WriteOptions)
}

// wholeVMCall is the request that promotes the standby or restores one backup, if either does the whole recovery.
func (r *recovery) wholeVMCall() (call service.Call, ok bool) {
	call = service.Call{Method: http.MethodPost, Tenant: r.vm.Tenant}
	if r.promotes() {
		call.Path = "/v1/vms/" + r.vm.Name + "/standby/promote"
		call.Body = api.StandbyPromoteArgs{AcceptLoss: true}
		return call, true
	}
	if backup := r.wholeBackup(); backup != nil {
		call.Path = "/v1/backups/" + backup.Name() + "/restore"
		call.Body = api.RestoreBackupArgs{Replace: true, Name: r.vm.Name, Pool: r.args.Pool, NewAddresses: true}
		return call, true
	}
	return call, false
}

func (r *recovery) promotes() bool {
	used := r.used()
	for _, d := range r.vm.Disks { // a promotion would leave such a disk blank
		if r.sources[d.Name] == nil && r.startsAsDeclared(d) {
			return false
		}
	}
	return len(used) == 1 && used[0].Kind == api.CopyStandby && r.promotable(used[0])
}

// wholeBackup is the backup that also gives the VM its definition; nil: the VM keeps its own. The newer definition counts,
// and after a cluster restore that can be the backup's. Earlier cluster versions can only restore both together.
func (r *recovery) wholeBackup() *inventory.Copy {
	used := r.used()
	if len(used) != 1 || used[0].Kind != api.CopyBackup || used[0].Borrowed || len(r.kept) > 0 || len(r.cloned) > 0 {
		return nil
	}
	if fsm.LostWithHost(r.view, r.vm) && used[0].Time.After(r.vm.ModifiedAt) {
		return used[0]
	}
	return nil
}

func (r *recovery) send(request service.Request, call service.Call, planOnly bool) error {
	preview, err := request.Preview(call)
	if err != nil {
		return err
	}
	// The operation names a newer copy too, but does not know why it was passed over.
	notes := slices.DeleteFunc(preview.NoteDetails, func(note api.Note) bool { return note.Code == codeNewerCopy })
	plannote.Set(&preview.Plan, append(r.notes(), notes...))
	if planOnly {
		return request.Answer(preview.Plan)
	}
	done := api.RecoveredVM{}
	if err := request.Send(call, &done); err != nil { // both answers have their volumes or their task under the same names
		return err
	}
	done.Notes = preview.Notes
	done.NoteDetails = preview.NoteDetails
	return r.answer(request, done)
}

func (r *recovery) answer(request service.Request, done api.RecoveredVM) error {
	if done.VM == nil {
		done.VM = r.vm
	}
	for _, c := range r.used() {
		done.Copies = append(done.Copies, c.ID)
	}
	for _, d := range r.vm.Disks {
		switch {
		case !slices.Contains(r.disksFrom(nil), d.Name):
		case r.startsAsDeclared(d):
			done.FromImage = append(done.FromImage, d.Name)
		default:
			done.Blank = append(done.Blank, d.Name)
		}
	}
	return request.Answer(done)
}

// restoreDisks replaces single disks, each from its own source.
func (r *recovery) restoreDisks(request service.Request, options service.WriteOptions) error {
	if err := service.RequireAll(request, r.permissions(options.Plan)); err != nil {
		return err
	}
	restore, notes, refusal := fsm.PreviewDiskRecovery(r.view, r.vm, r.diskSources(), r.args.Pool)
	if refusal != nil {
		return refusal
	}
	entry := fsm.RestoreBackup.Entry(restore)
	plan, err := request.PlanOf(entry)
	if err != nil {
		return err
	}
	plannote.Set(plan, slices.Concat(r.notes(), plannote.About(notes, api.KindVM, keyOf(r.vm)),
		plan.NoteDetails))
	if options.Plan {
		return request.Answer(plan)
	}
	done := api.RecoveredVM{VM: restore.VM, Notes: plan.Notes, NoteDetails: plan.NoteDetails}
	for _, planned := range restore.Form.Volumes {
		if planned.Source.Volume == "" && planned.Source.Disk != "" {
			done.Volumes = append(done.Volumes, planned.Volume.Name)
		}
	}
	return request.Change(options, entry, func(fsm.Outcome) error { return r.answer(request, done) })
}

func (r *recovery) diskSources() map[string]fsm.DiskSource {
	sources := map[string]fsm.DiskSource{}
	for disk, c := range r.sources {
		switch {
		case c == nil:
			sources[disk] = fsm.DiskSource{Clone: r.cloned[disk]}
		case c.Kind == api.CopyBackup:
			sources[disk] = fsm.DiskSource{Backup: api.Key(c.Tenant, c.Name()), Disk: c.Part(disk).Name}
		case c.Kind == api.CopyRegion:
			sources[disk] = fsm.DiskSource{Remote: c.Remote, Disk: c.Part(disk).Name}
		case c.Kind == api.CopyStandby:
			sources[disk] = fsm.DiskSource{Standby: true, Disk: c.Part(disk).Name}
		default:
			sources[disk] = fsm.DiskSource{Volume: c.Part(disk).Volume, Disk: disk}
		}
	}
	return sources
}

// permissions lists what a restore of single disks needs besides the permission to revert the VM.
func (r *recovery) permissions(planOnly bool) (needs []api.RequiredPermission) {
	need := func(verb authz.Verb, kind, name string) {
		if planOnly {
			verb = authz.Plan
		}
		needs = append(needs, api.RequiredPermission{Verb: string(verb), Kind: kind, Tenant: r.vm.Tenant, Name: name})
	}
	if r.vm.On() {
		need(authz.Stop, api.KindVM, r.vm.Name)
	}
	for _, c := range r.used() {
		switch c.Kind {
		case api.CopyBackup:
			need(authz.Restore, api.KindBackup, c.Name())
		case api.CopyVolume, api.CopyTrash:
			need(authz.Delete, c.ObjectKind, c.Name()) // the VM will overwrite it
		}
	}
	for _, d := range r.vm.Disks {
		_, replaced := r.sources[d.Name]
		if replaced && r.volumeOf(d).OwnerVM == "" {
			need(authz.Delete, api.KindVolume, d.Volume)
		}
	}
	return needs
}
