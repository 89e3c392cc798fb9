package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/vm/lib/starttime"
	"github.com/debvisor/debvisor/plugins"
)

// waitingError says what a guest waits for before it can start. A change of
// that thing brings a new look.
type waitingError struct{ reason string }

// Error implements error.
func (w *waitingError) Error() string { return w.reason }

// leaselessError is a waitingError that ends when the node's lease is renewed: no row
// changes then.
type leaselessError struct{ waitingError }

// Unwrap makes it one of those that wait.
func (l *leaselessError) Unwrap() error { return &l.waitingError }

func isWaiting(err error) bool {
	_, ok := errors.AsType[*waitingError](err)
	return ok
}

// waitingAgain is when to look again although nothing has changed.
const waitingAgain = 15 * time.Second

// startGuest starts the guest and looks again. A failure is reported, and
// tried again after a delay that grows.
func (a *Agent) startGuest(ctx context.Context, s *sight) verdict {
	err := a.settleRevert(ctx, s)
	if err == nil {
		err = a.tryStart(ctx, s, a.config.Hypervisor.Start)
	}
	if err == nil {
		return verdict{err: a.settle(ctx, s.id)}
	}
	if ctx.Err() != nil || errors.Is(err, errAgain) {
		return verdict{err: err}
	}
	a.guests.noteStartObstacle(s.id, err)
	if s.ask != nil {
		a.asks.say(s.id, printable(err.Error()))
	}
	if waiting, ok := errors.AsType[*waitingError](err); ok {
		r := reportOf(s.row, api.InstanceStarting, printable(waiting.reason))
		after := waitingAgain
		if _, leaseless := errors.AsType[*leaselessError](err); leaseless || s.row.Guard != "" {
			after = guardAgain // no row changes when a lease or a guard does
		}
		if polled, ok := errors.AsType[*polledError](err); ok {
			after = polled.again
		}
		if _, locked := errors.AsType[*lockedError](err); locked {
			after = lockAgain
			r.DiskLocked = true
		}
		return verdict{err: a.report(ctx, s.row, r), after: after}
	}
	now := a.config.Clock()
	s.guest.delay(s.row, s.vm, now)
	if s.guest.failure != err.Error() {
		s.guest.failure = err.Error()
		a.log.Error("cannot start VM", "vm", s.row.VM, "id", s.id, "error", err)
	}
	a.releaseRestarts(ctx, s, err)
	if reported := a.report(ctx, s.row, reportOf(s.row, api.InstanceFailed, printable(err.Error()))); reported != nil {
		return verdict{err: reported}
	}
	return verdict{after: max(time.Second, s.guest.waitLeft(s.row, s.vm, now))}
}

// tryStart resolves everything that the guest needs, writes down what it may
// touch, makes sure that the rows still say so, and starts it.
func (a *Agent) tryStart(ctx context.Context, s *sight, start func(context.Context, plugins.DomainSpec) error) error {
	if err := a.mayStart(ctx, s); err != nil {
		return err
	}
	if err := awaitTurn(ctx, a, s); err != nil {
		return err
	}
	if err := awaitRedirects(ctx, a, s); err != nil { // it reads the pool, so the locks come first
		return err
	}
	spec, volumes, err := a.resolveStart(ctx, s)
	if err != nil {
		return err
	}
	if err := a.awaitBackups(ctx, s); err != nil {
		return err
	}
	a.interruptReader(ctx, s.id)
	release, holder := a.claims.takeSoon(ctx, "vm "+s.row.VM+" is starting", volumes...)
	if release == nil {
		return &waitingError{"a volume is in use: " + holder}
	}
	defer release()
	if err := checkReleased(ctx, a, s.id, volumes...); err != nil {
		return &waitingError{err.Error()}
	}
	one, _ := a.records.find(s.id)
	next, err := a.startRecord(ctx, s, one, volumes)
	if err != nil {
		return err
	}
	if err := a.records.put(s.id, next); err != nil {
		return err
	}
	if !a.still(s) || !a.volumesKept(s.view, volumes) {
		return errAgain // the record stays until the domain is removed
	}
	if err := a.clearToStart(ctx, s); err != nil {
		return err
	}
	if stillLocked(a, s, spec) {
		return refusedLockWait(s)
	}
	if err := reopenFiles(ctx, a, s.id); err != nil {
		return err
	}
	if err := startDomain(ctx, a, s, spec, next.Opening, start); err != nil {
		if api.CodeOf(err) == api.CodeNotFound { // a volume may be lost
			a.addVolumeChecks(true)
		}
		return err
	}
	// Volumes of an earlier start are free once the new guest runs without them.
	opened := next.Opening
	next.Volumes, next.Opening, next.Opened, next.Loaded = volumes, false, opened, s.loads != ""
	next.Left = false
	if opened || one.Left || len(one.Volumes) > 0 && !slices.Equal(one.Volumes, volumes) {
		if err := a.records.put(s.id, next); err != nil {
			return err
		}
		for _, v := range one.Volumes {
			a.queue.add(keyReplica + api.ReplicaName(v, a.config.Name))
		}
	}
	return nil
}

// startDomain starts the guest under the guard that it needs. opening: that is its storage.
func startDomain(ctx context.Context, a *Agent, s *sight, spec plugins.DomainSpec, opening bool,
	start func(context.Context, plugins.DomainSpec) error) (err error) {
	a.log.Info("starting VM", "vm", s.row.VM, "id", s.id, "gen", s.row.Gen)
	within, cancel := context.WithTimeout(ctx, s.startTimeout()+starttime.Limit(spec))
	defer cancel()
	switch {
	case guardedRow(s.row):
		err = a.startGuarded(within, s, spec, start)
	case opening:
		err = a.startOpened(within, s, spec, start)
	default:
		err = start(within, spec)
	}
	if errors.Is(err, errAgain) || isWaiting(err) {
		return err
	}
	s.guest.lockedAt = time.Time{}
	if errors.Is(err, plugins.ErrDiskLocked) {
		s.guest.lockedAt = a.config.Clock()
		return refusedLockWait(s)
	}
	if err != nil {
		return fmt.Errorf("start VM: %w", err)
	}
	return nil
}

// startRecord is what replaces the record one before a guest starts.
func (a *Agent) startRecord(ctx context.Context, s *sight, one record, volumes []string) (next record, err error) {
	next = record{Gen: s.row.Gen, Volumes: union(one.Volumes, volumes), Reads: readOnly(s.view, s.vm), Move: one.Move,
		Secrets: s.secrets, Opening: opens(s), Loads: s.loads}
	next.Left = one.Left // until the start has worked, or the guest would seem to have shut itself down
	if next.Opening {
		if next.Before, err = a.heldBefore(ctx, s.view, s.row, volumes); err != nil {
			return next, err
		}
	}
	next.Leased = guardedRow(s.row)
	next.Ports = portsOf(s.view, s.vm)
	for _, p := range next.Ports {
		next.Bridges = append(next.Bridges, p.Bridge)
	}
	if t := fsm.Tasks.Get(s.view, one.Restart); t != nil && !t.Ended() {
		next.Restart, next.RestartFrom = one.Restart, one.RestartFrom
	}
	return next, nil
}

func (s *sight) startTimeout() time.Duration {
	if s.loads != "" {
		return math.MaxInt64 / 2 // the task ends it when it stalls
	}
	return actTimeout
}

// mayStart refuses what could make a guest run twice.
func (a *Agent) mayStart(ctx context.Context, s *sight) error {
	if err := a.settleGuard(ctx, s); err != nil {
		return err
	}
	if why := a.diskRecords.Hold(s.id); why != "" {
		return &waitingError{why}
	}
	if err := a.planWait(s); err != nil {
		return err
	}
	if err := standbyWait(a.view(), s.vm); err != nil {
		return err
	}
	if guardedRow(s.row) {
		one, _ := a.records.find(s.id)
		return a.mayRun(s.row, one.Gen)
	}
	if one, ok := a.records.find(s.id); ok && one.Gen > s.row.Gen {
		// Only a replica that is behind, or a restored cluster, knows less than
		// this machine has seen.
		var err error
		a.apart(func() {
			within, cancel := context.WithTimeout(ctx, proposeTimeout)
			defer cancel()
			err = a.barrier(within)
		})
		if err != nil {
			return &waitingError{fmt.Sprintf("waiting for the leader: generation %d ran here, but this node's cluster state is at generation %d",
				one.Gen, s.row.Gen)}
		}
		if !a.still(s) {
			return errAgain
		}
	}
	if a.leased() {
		return nil
	}
	// Nobody says that this node was not given up meanwhile: then the VM may run elsewhere.
	if why := a.mayHaveLeft(s); why != "" {
		return &leaselessError{waitingError{"waiting for this node's lease to be renewed: " + why}}
	}
	return nil
}

// mayHaveLeft is mayBeElsewhere for a replica that may be older than this machine: disks that a
// migration has copied still lie here for a while, also after the guest's record is gone.
func (a *Agent) mayHaveLeft(s *sight) string {
	if why := mayBeElsewhere(s.view, s.vm); why != "" {
		return why
	}
	if hasStandby(a.config.DataDir, s.vm) {
		return mayHaveFailedOver
	}
	if one, known := a.records.find(s.id); !a.isSynced() && (one.Moving || !known && !s.executing()) {
		return "this node has no record that the VM last ran here, so another node may be running it"
	}
	return ""
}

// mayBeElsewhere says why another node may run a VM that was this one's when it last heard
// of the cluster; empty: none can.
func mayBeElsewhere(view *fsm.View, vm *api.VM) string {
	if why := underFailover(vm.HA); why != "" {
		return why
	}
	if disk := sharedDisk(view, vm); disk != "" {
		return fmt.Sprintf("its disk %s is on shared storage, so another node may be running it", disk)
	}
	if len(vm.Disks) == 0 {
		return "it has no local disk, so another node may be running it"
	}
	return ""
}

// underFailover is what mayBeElsewhere says of a mode of HA.
func underFailover(ha string) string {
	if ha == "" || ha == api.HANone {
		return ""
	}
	return fmt.Sprintf("it has HA enabled (ha = %s), so another node may be running it", ha)
}

// sharedDisk is a disk of the VM that other nodes can write to; empty: there is none.
func sharedDisk(view *fsm.View, vm *api.VM) string {
	for _, d := range vm.Disks {
		v := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume))
		if v == nil {
			continue // it does not start without it
		}
		if pool := fsm.Pools.Get(view, v.Pool); pool != nil && pool.SeenByAll() {
			return d.Name
		}
	}
	return ""
}

// reopen has a guest guarded by its storage that was started before it was known that this
// can shut the node out. It says when to look again; 0: there is no need.
func (a *Agent) reopen(ctx context.Context, s *sight) time.Duration {
	if !awaitsGuard(s) {
		return 0
	}
	if a.mayReopen(s) {
		err := a.open(ctx, s.row)
		if err == nil {
			return 0
		}
		a.log.Debug("storage fencing is not active for the VM yet", "vm", s.row.VM, "id", s.id, "error", err)
	}
	return a.config.Timings.Measure
}

// awaitsGuard reports whether reopen looks after the guest. Who was started in another mode
// has no holders, and keeps it.
func awaitsGuard(s *sight) bool {
	return s.row.Guard == "" && s.vm.HA == api.HAStorage && len(s.row.Holders) > 0 && s.row.Migration == nil
}

// mayReopen reports whether the guest can be guarded by its storage from now on, or is
// already: what was proposed may be applied late.
func (a *Agent) mayReopen(s *sight) bool {
	n := fsm.Nodes.Get(s.view, a.config.Name)
	return awaitsGuard(s) && n != nil && fsm.GuardOn(s.view, n, s.vm) != ""
}

// volumesKept reports whether none of the volumes is to be deleted, or has moved to
// another pool since the view was taken. One that moved away from a node still has
// a copy there that is to go.
func (a *Agent) volumesKept(since *fsm.View, ids []string) bool {
	view := a.view()
	for _, id := range ids {
		if was, is := volumeByID(since, id), volumeByID(view, id); was != nil && is != nil && was.Pool != is.Pool {
			return false
		}
		gone, kept := false, false
		for r := range fsm.Replicas.By(view, "of_id", id) {
			gone, kept = gone || r.Delete || r.Trashed, kept || !r.Delete && !r.Trashed
		}
		if gone && !kept {
			return false
		}
	}
	return true
}

func union(a, b []string) []string {
	out := slices.Clone(a)
	for _, s := range b {
		if !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	return out
}

// resolveStart is resolve with the passthrough devices and the firmware state, which a guest gets only at its start.
func (a *Agent) resolveStart(ctx context.Context, s *sight) (plugins.DomainSpec, []string, error) {
	spec, volumes, err := a.resolve(ctx, s)
	if err == nil {
		spec.Devices, err = a.hostDevices(s)
	}
	if err == nil {
		err = a.loadFirmware(ctx, s)
	}
	return spec, volumes, awaitsSAN(s.view, err)
}

// resolve turns the rows of a VM into what the hypervisor is told, and makes
// sure that everything named in it exists. It returns the IDs of the volumes.
func (a *Agent) resolve(ctx context.Context, s *sight) (plugins.DomainSpec, []string, error) {
	vm := s.vm
	spec := plugins.DomainSpec{
		ID: vm.ID, Name: a.domainName(s.view, vm), Gen: s.row.Gen, SpecRevision: vm.Modified,
		CPUs: vm.CPUs, CPUsMax: vm.CPUsMax, CPU: plugins.CPUSpec{Model: vm.GuestCPU(a.baseline(s.view))}, Topology: vm.CPUTopology,
		MemoryBytes: vm.MemoryBytes, MemoryMaxBytes: vm.MemoryMax, MemoryHotplug: vm.MemoryGrowth == api.GrowthHotplug, Machine: vm.Machine, TPM: vm.TPM, NoRNG: vm.RNG == api.Off,
		Firmware: orElse(vm.Firmware, "bios"), SecureBoot: vm.SecureBoot == api.On, Windows: vm.OS == api.OSWindows, SeedID: vm.SeedID(s.row),
		KeepKeys: vm.SecureBoot == "", MachineVersion: vm.MachineVersion, SCSIController: vm.SCSIController, SMBIOS: vm.SMBIOS,
		CPUWeight: vm.CPUWeight, CPULimitPercent: vm.CPULimitPercent,
	}
	spec.Graphics, spec.Video = vm.Screen()
	setHypervisor(&spec, vm)
	spec.Tuned = true
	a.setHardwareVersion(&spec, s)
	if c := fsm.Configs.Get(s.view, api.ConfigName); c != nil {
		spec.ClusterID = c.ClusterID
	}
	var volumes []string
	for _, d := range fsm.Throttled(s.view, vm).Disks {
		source, id, err := a.diskSource(ctx, s, d)
		if err != nil {
			return spec, nil, err
		}
		volumes = append(volumes, id)
		spec.Disks = append(spec.Disks, plugins.DiskSpec{Name: d.Name, Source: source, Bus: orElse(d.Bus, "virtio"), WWN: d.WWN,
			Cache: orElse(d.Cache, "none"), Discard: d.Discard, Serial: d.Serial, BootOrder: d.BootOrder, ReadOnly: d.ReadOnly, Limits: d.IOLimits})
	}
	for _, d := range vm.CDROMs {
		drive := plugins.CDROMSpec{Name: d.Name, Bus: d.Bus, BootOrder: d.BootOrder}
		if d.Image != "" {
			stored, err := a.bringImage(ctx, s, d.Image)
			if err != nil {
				return spec, nil, err
			}
			drive.Source = stored.Source
		}
		spec.CDROMs = append(spec.CDROMs, drive)
	}
	nics, err := a.plugIn(ctx, s.view, vm)
	if err != nil {
		return spec, nil, err
	}
	spec.NICs = nics
	setKeptHardware(&spec, s)
	if hasSeed(vm) {
		seed, err := seedForStart(ctx, a, s)
		if err != nil {
			return spec, nil, err
		}
		spec.Seed = seed.cloudInit
		spec.OVFProperties = seed.ovfProperties
		s.secrets = seed.versions
	}
	if vm.Boot != nil {
		boot, err := a.bootSpec(ctx, s)
		if err != nil {
			return spec, nil, err
		}
		spec.Boot = boot
	}
	return spec, volumes, nil
}

func orElse(value, otherwise string) string {
	if value == "" {
		return otherwise
	}
	return value
}

// diskSource finds the volume of a disk on this node.
func (a *Agent) diskSource(ctx context.Context, s *sight, d api.Disk) (plugins.Source, string, error) {
	key := api.Key(s.vm.Tenant, d.Volume)
	volume := fsm.Volumes.Get(s.view, key)
	if volume == nil {
		return plugins.Source{}, "", &waitingError{fmt.Sprintf("volume %s does not exist", key)}
	}
	a.guests.wait(s.id, volume.ID)
	pool := fsm.Pools.Get(s.view, volume.Pool)
	var here *api.Replica
	for r := range fsm.Replicas.By(s.view, "of_id", volume.ID) {
		if !r.Delete && r.From == "" && (r.Node == a.config.Name || pool != nil && pool.SeenByAll()) {
			here = r
		}
	}
	switch {
	case here == nil:
		return plugins.Source{}, "", &waitingError{fmt.Sprintf("volume %s has no copy on this node", key)}
	case here.State == api.ReplicaFailed && awaitsDownload(s.view, volume, here):
		return plugins.Source{}, "", &waitingError{here.Reason}
	case here.State == api.ReplicaFailed:
		return plugins.Source{}, "", &waitingError{fmt.Sprintf("volume %s could not be created: %s", key, here.Reason)}
	case here.State == api.ReplicaLost:
		return plugins.Source{}, "", api.Errorf(api.CodeNotFound, "is lost: %s", here.Reason).On(api.KindVolume, key).
			Do("restore its file to the pool, or join the node that has it; the volume then becomes ready")
	case here.State != api.ReplicaReady && cmp.Or(fsm.Nodes.Get(s.view, here.Node), &api.Node{}).Lease != api.NodeLive:
		return plugins.Source{}, "", &waitingError{fmt.Sprintf("volume %s is being created by node %s, which is unreachable", key, here.Node)}
	case here.State != api.ReplicaReady:
		return plugins.Source{}, "", &waitingError{fmt.Sprintf("volume %s is being created", key)}
	}
	if clone := pendingClone(s.view, volume); clone != nil {
		a.guests.wait(s.id, clone.ID)
		return plugins.Source{}, "", &waitingError{fmt.Sprintf("volume %s is being cloned as %s", key, clone.Name)}
	}
	if err := checkComplete(a.config.DataDir, volume); err != nil {
		return plugins.Source{}, "", err
	}
	source, err := a.volumeSource(ctx, s.view, volume)
	return source, volume.ID, err
}

// bootSpec brings kernel and initial RAM disk to this node.
func (a *Agent) bootSpec(ctx context.Context, s *sight) (*plugins.BootSpec, error) {
	boot := &plugins.BootSpec{Args: s.vm.Boot.Args}
	for _, f := range []struct {
		image string
		path  *string
	}{{s.vm.Boot.Kernel, &boot.Kernel}, {s.vm.Boot.Initrd, &boot.Initrd}} {
		if f.image == "" {
			continue
		}
		stored, err := a.bringImage(ctx, s, f.image)
		if err != nil {
			return nil, err
		}
		*f.path = stored.Source.Path
	}
	return boot, nil
}

// bringImage brings an image of the VM's tenant to this node.
func (a *Agent) bringImage(ctx context.Context, s *sight, name string) (plugins.Stored, error) {
	key := api.Key(s.vm.Tenant, name)
	image := fsm.ImageFor(s.view, s.vm.Tenant, name)
	if image == nil {
		return plugins.Stored{}, &waitingError{fmt.Sprintf("image %s does not exist", key)}
	}
	stored, err := a.ensureImage(ctx, image, fsm.DefaultPool)
	if err != nil {
		return stored, fmt.Errorf("fetch image %s: %w", key, err)
	}
	return stored, nil
}

// baseline is the CPU of guests whose VM names none.
func (a *Agent) baseline(view *fsm.View) string {
	var nodes []*api.Node
	for n := range fsm.Nodes.All(view) {
		nodes = append(nodes, n)
	}
	return api.CPUBaseline(fsm.Configs.Get(view, api.ConfigName), nodes)
}

// clearToStart makes the last checks before a guest runs.
func (a *Agent) clearToStart(ctx context.Context, s *sight) error {
	if err := noteDisks(a, s); err != nil {
		return err
	}
	if err := a.protect(ctx); err != nil {
		return err
	}
	if err := confirmNotPromoted(ctx, a, s); err != nil {
		return err
	}
	return a.confirmPlan(ctx, s)
}
