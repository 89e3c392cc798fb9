package copies

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// recovery is the choice of copies for one VM.
type recovery struct {
	caller service.Caller
	view   *fsm.View
	vm     *api.VM
	args   api.RecoverVMArgs

	all      []*inventory.Copy // also those that the caller may not read
	copies   []*inventory.Copy // that could be a source, best first
	lost     []*inventory.Copy // disks of the VM
	replaced []*inventory.Copy // the lost disks, or all if the user asks for that
	kept     []*inventory.Copy // the other disks

	sources  map[string]*inventory.Copy // by the name of the disk; nil: it has none
	problems map[*inventory.Copy]string // of the copies that were tried; empty: it is usable
	stores   map[string]string          // why a store could not be opened
	unread   map[string]string          // why the point of a reachable region cannot be read from here, by its ID
	cloned   map[string]bool            // disks without a copy that are cloned from their source again

	stateOnly bool // the state alone says whether a copy is usable
}

func newRecovery(c service.Caller, view *fsm.View, in *inventory.Inventory, vm *api.VM, args api.RecoverVMArgs) *recovery {
	r := &recovery{caller: c, view: view, vm: vm, args: args, lost: in.LostDisks(vm), unread: map[string]string{}, cloned: map[string]bool{},
		sources: map[string]*inventory.Copy{}, problems: map[*inventory.Copy]string{}, stores: map[string]string{}}
	r.list(in)
	for _, d := range in.Disks(vm) {
		requested := func(c *inventory.Copy) bool { return r.isRequested(c) && wentBackBehind(d, c) }
		if args.AllDisks || slices.Contains(diskNames(r.lost), d.Name()) || len(r.lost) == 0 && slices.ContainsFunc(r.copies, requested) {
			r.replaced = append(r.replaced, d)
		} else {
			r.kept = append(r.kept, d)
		}
	}
	return r
}

func (r *recovery) isRequested(c *inventory.Copy) bool {
	return r.args.From != "" && (c.ID == r.args.From || c.Name() == r.args.From)
}

// wentBackBehind reports whether the storage of a disk has gone back in time, and lost writes that a copy has.
func wentBackBehind(disk, c *inventory.Copy) bool {
	wentBack := slices.ContainsFunc(disk.Forks, func(f api.DiskFork) bool { return f.Cause == api.ForkStorage })
	return wentBack && c.Part(disk.Name()) != nil && c.Part(disk.Name()).Descent == api.DescentLeftBehind
}

// choose picks the newest usable copy of each disk that is to be replaced. It changes nothing.
func choose(c service.Caller, view *fsm.View, vm *api.VM, args api.RecoverVMArgs) (*recovery, error) {
	in := inventory.New(view, c.Now())
	r := newRecovery(c, view, in, vm, args)
	if err := r.checkVM(); err != nil {
		return nil, err
	}
	if err := r.checkStoresListed(); err != nil {
		return nil, err
	}
	r.findPoints(in)
	if err := r.useRequested(); err != nil {
		return nil, err
	}
	for _, disk := range diskNames(r.replaced) {
		if err := r.chooseFor(disk); err != nil {
			return nil, err
		}
	}
	if len(r.used()) == 0 {
		return nil, r.noCopy()
	}
	r.keepHealthyWithoutSource()
	if err := r.checkKeptDisks(); err != nil {
		return nil, err
	}
	return r, nil
}

// checkKeptDisks asks the user if the storage of a readable disk has gone back in time, behind the chosen copy. Writes that an
// earlier recovery has left behind were named then.
func (r *recovery) checkKeptDisks() error {
	for _, c := range r.used() {
		for _, kept := range r.kept {
			disk := kept.Name()
			if r.args.From != "" || !wentBackBehind(kept, c) {
				continue
			}
			refusal := r.refuse("is needed, because disk %s is readable, but lacks writes that %s has", disk, c).At("from")
			refusal.Details = []*api.Error{
				api.Errorf(api.CodeConflict, "take all disks from that copy").Do("[[run: %s]]", r.commandFor(c).With("--all-disks")),
				api.Errorf(api.CodeConflict, "keep disk %s as it is now", disk).Do("[[run: %s]]", r.commandFor(c)),
			}
			return refusal
		}
	}
	return nil
}

func (r *recovery) list(in *inventory.Inventory) {
	r.all = in.Of(r.vm)
	r.copies = slices.DeleteFunc(Visible(r.caller, r.all), func(one *inventory.Copy) bool { return !one.Independent() })
}

func (r *recovery) refuse(format string, args ...any) *api.Error {
	return api.Errorf(api.CodeConflict, format, args...).On(api.KindVM, keyOf(r.vm))
}

func (r *recovery) checkVM() error {
	if err := fsm.DisksOutdated(r.view, r.vm); err != nil {
		return err
	}
	if err := fsm.PoolsToSearch(r.view); err != nil && (r.args.From == "" || fsm.PendingRestore(r.view) != nil) {
		return err
	}
	if node := unfencedNode(r.view, r.vm); node != "" {
		return r.refuse("may still be running on node %s, which is unreachable", node).
			Do("start that node, or make sure that it is powered off and [[run: %s|confirm that on the overview]]",
				cmdline.New("node confirm-off %s", node))
	}
	for _, d := range r.lost {
		if beingSearched(r.view, d) {
			return r.refuse("may still have disk %s: node %s has joined, and has not checked its pool yet", d.Name(), d.Node).
				Do("try again in a minute")
		}
	}
	if r.stillRunning() {
		return r.refuse("is still running, so it may still be able to use disk %s (%s)", r.lost[0].Name(), r.lost[0].Reason).
			Do("check that in the guest, and if it cannot, first [[run: %s|shut down the VM]]", command("vm stop", r.vm, ""))
	}
	if len(r.lost) == 0 && r.vm.Protected && r.args.From != "" {
		return r.refuse("is protected, so its healthy disks cannot be replaced").
			Do("first [[run: %s|unprotect the VM]]", command("vm unprotect", r.vm, ""))
	}
	if len(r.lost) > 0 || len(r.replaced) > 0 && r.args.From != "" {
		return nil
	}
	if err := fsm.StartRefusal(r.view, r.vm); err != nil {
		return err
	}
	return r.refuse("has no lost disk").
		Do("[[to replace healthy disks, add --from COPY --all-disks; see: %s]]", command("vm copies", r.vm, "")).
		Unless("all_disks", "to replace healthy disks, choose a copy and replace all disks")
}

// stillRunning reports whether a guest may be using a disk that counts as lost.
func (r *recovery) stillRunning() bool {
	return len(r.lost) > 0 && r.vm.On() && !inventory.NeedsRecovery(r.view, r.vm)
}

// beingSearched reports whether a disk is only lost because its node was removed, and a node of that name is about to look for it.
func beingSearched(view *fsm.View, disk *inventory.Copy) bool {
	stored := fsm.Replicas.Get(view, api.ReplicaName(disk.Parts[0].Volume, disk.Node))
	node := fsm.Nodes.Get(view, disk.Node)
	if stored == nil || node == nil || node.Witness || node.Lease != api.NodeLive {
		return false
	}
	return !stored.Missing && fsm.MayReclaim(view, stored, node.Name) && fsm.PoolProblem(view, stored) == ""
}

// checkStoresListed refuses to call a copy the newest while a store that works may have backups which the cluster has forgotten.
func (r *recovery) checkStoresListed() error {
	if r.args.From != "" {
		return nil
	}
	for _, store := range inventory.StoresToAttach(r.view) {
		if open(r.caller, r.view, &api.Backup{Meta: api.Meta{Tenant: r.vm.Tenant}, Store: store}).StoreProblem == "" {
			return r.refuse("may have newer backups in store %s than the restored cluster knows", store).
				Do("first [[run: %s|attach its backup store]]; or choose a copy[[ with --from]]",
					cmdline.New("backup-store attach %s --recovery-key FILE --take-over", store))
		}
	}
	return nil
}

// unfencedNode names the unreachable node that may still be running a VM; empty: there is none.
func unfencedNode(view *fsm.View, vm *api.VM) string {
	i := cmp.Or(fsm.Instances.Get(view, vm.ID), &api.Instance{})
	if i.Recovery != nil && i.Recovery.Unfenced {
		return i.Recovery.From
	}
	if node := fsm.Nodes.Get(view, i.Owner); node != nil && node.Lease != api.NodeLive {
		return node.Name
	}
	return ""
}

// useRequested gives the disks the copy that the user has named. Volumes that were set aside together count as one copy.
func (r *recovery) useRequested() error {
	if r.args.From == "" {
		return nil
	}
	at := slices.IndexFunc(r.copies, r.isRequested)
	if at < 0 {
		return api.Invalid("from", "%q is not a standby, backup, region or set-aside volume of vm %s",
			api.CleanText(r.args.From, api.TextLengthMax), r.vm.Name).Do("[[see: %s]]", command("vm copies", r.vm, ""))
	}
	wanted := r.copies[at]
	if problem := r.problem(wanted); problem != "" {
		return r.refuse("cannot be recovered from %s: %s", wanted, problem).Do("[[see: %s]]", command("vm copies", r.vm, ""))
	}
	if obstacle, next := r.obstacle(wanted); obstacle != "" {
		return r.refuse("cannot be recovered from %s: %s", wanted, obstacle).Do("%s", next)
	}
	for _, c := range append([]*inventory.Copy{wanted}, r.copies...) {
		together := c.Stored == nil && c.Origin == wanted.Origin && c.Node == wanted.Node && c.Time.Equal(wanted.Time)
		for _, disk := range diskNames(r.replaced) {
			if (c == wanted || together) && r.sources[disk] == nil && c.Part(disk) != nil && r.problem(c) == "" {
				r.sources[disk] = c
			}
		}
	}
	if len(r.sources) == 0 {
		return api.Invalid("from", "%s does not hold %s", wanted, disksText(diskNames(r.replaced))).
			Do("[[see: %s]]", command("vm copies", r.vm, ""))
	}
	r.keepHealthyWithoutSource()
	return nil
}

// keepHealthyWithoutSource spares the healthy disks that the chosen copy does not hold.
func (r *recovery) keepHealthyWithoutSource() {
	r.replaced = slices.DeleteFunc(r.replaced, func(d *inventory.Copy) bool {
		if r.sources[d.Name()] != nil || slices.Contains(diskNames(r.lost), d.Name()) {
			return false
		}
		delete(r.sources, d.Name())
		r.kept = append(r.kept, d)
		return true
	})
}

// chooseFor picks the newest ancestor of a disk. The user has to choose if a newer copy needs a decision, or only discarded ones
// are left.
func (r *recovery) chooseFor(disk string) error {
	if r.sources[disk] != nil {
		return nil
	}
	var best *inventory.Copy
	var open []*inventory.Copy
	for _, c := range r.copies {
		if c.Part(disk) == nil || best != nil && !c.Newer(best) || r.problem(c) != "" {
			continue
		}
		if obstacle, _ := r.obstacle(c); obstacle != "" || c.Part(disk).Diverged || best != nil {
			open = append(open, c)
		} else {
			best = c
		}
	}
	r.sources[disk] = best
	if best != nil {
		open = slices.DeleteFunc(open, func(c *inventory.Copy) bool {
			// A restore that no fork records may have discarded the best copy too.
			unrecorded := c.Kind == api.CopyBackup && c.Stored.Safety && best.Part(disk).Descent == api.DescentUnknown
			return c.Part(disk).Descent == api.DescentDiscarded && !unrecorded
		})
	}
	if len(open) == 0 || r.args.From != "" {
		return nil
	}
	if best == nil {
		return r.ask(disk, append(r.sparingOthers(disk, open[0]), open...), nil)
	}
	open = append(open, best)
	at := slices.IndexFunc(open, func(c *inventory.Copy) bool { return c != best && r.endsBefore(c, best) })
	if at < 0 {
		return r.ask(disk, open, nil)
	}
	older := open[at]
	open = slices.Delete(open, at, at+1)
	return r.ask(disk, append(open, older), older)
}

// discardedIn names the disks that would get discarded data from a copy.
func (r *recovery) discardedIn(c *inventory.Copy) []string {
	return slices.DeleteFunc(diskNames(r.replaced), func(disk string) bool {
		return c.Part(disk) == nil || c.Part(disk).Descent != api.DescentDiscarded
	})
}

// sparingOthers offers the newest copy without a disk, if the choice for that disk would give the others discarded data too.
func (r *recovery) sparingOthers(disk string, choice *inventory.Copy) []*inventory.Copy {
	for _, c := range r.copies {
		kept := func(other string) bool { return c.Part(other) != nil && !c.Part(other).Diverged }
		if c.Part(disk) == nil && slices.ContainsFunc(r.discardedIn(choice), kept) && r.problem(c) == "" {
			return []*inventory.Copy{c}
		}
	}
	return nil
}

// problem says why a copy cannot be read; empty: it can. It opens what is in a store, because the state may be behind.
func (r *recovery) problem(c *inventory.Copy) string {
	problem, tried := r.problems[c]
	if tried {
		return problem
	}
	problem = c.Reason
	inStore := c.Kind == api.CopyBackup && c.MayExist() || c.OnlyStored || c.Kind == api.CopyStandby && c.Reachable() && !r.promotable(c)
	if inStore && r.stateOnly {
		problem = inventory.StoreProblem(r.view, c.Stored.Store)
	} else if inStore {
		result := Opened{StoreProblem: r.stores[c.Stored.Store]}
		if result.StoreProblem == "" {
			result = open(r.caller, r.view, c.Stored)
		}
		r.stores[c.Stored.Store] = result.StoreProblem
		problem = cmp.Or(result.StoreProblem, result.Damage)
	}
	r.problems[c] = problem
	return problem
}

// promotable reports whether the VM can move to its standby without replacing a disk that is to stay.
func (r *recovery) promotable(standby *inventory.Copy) bool {
	s := fsm.LocalStandbys.Get(r.view, r.vm.ID)
	if len(r.kept) > 0 || r.args.Pool != "" || standby.Diverged || standby.OnlyStored || fsm.LastRoundPossible(r.view, r.vm) {
		return false
	}
	return fsm.PromotionObstacle(r.view, r.vm, api.StandbyPromoteArgs{AcceptLoss: true}, r.caller.Now()) == nil &&
		(s.Next != nil || len(fsm.UncopiedDisks(r.view, r.vm, s)) < len(r.vm.Disks))
}

// obstacle says why a readable copy cannot be used as it is, and what to do about that; empty: it can be used.
func (r *recovery) obstacle(c *inventory.Copy) (obstacle, next string) {
	elsewhere := func(d *inventory.Copy) bool { return d.Node != "" && c.Node != "" && d.Node != c.Node }
	switch {
	case c.Kind == api.CopyRegion && c.Remote == nil && !r.stateOnly:
		return r.regionObstacle(c)
	case c.Reserved:
		return "node " + c.Node + " has yet to save it in its store", "wait for that, and run again: " + command("vm recover", r.vm, "").String()
	case c.Stored == nil && slices.ContainsFunc(r.kept, elsewhere):
		return "it is on another node than the healthy disks, so these would be replaced too",
			"run: " + command("vm recover", r.vm, "").With("--from %s --all-disks", c.ID).String()
	}
	return "", ""
}

// ask refuses with one detail for each choice, the best first. older is a standby that its store has dated; it may be nil.
func (r *recovery) ask(disk string, choices []*inventory.Copy, older *inventory.Copy) error {
	refusal := r.refuse("is needed, because only you can choose between these copies of disk %s", disk).At("from")
	for _, c := range choices {
		text, next := r.obstacle(c)
		switch {
		case text != "":
		case c.Part(disk) == nil:
			text = "it has the data that you kept on the other disks, but lacks this one"
		case c == older:
			text = "its store has only older rounds, so choose it only if the VM has run on it"
		case c.Undated:
			text = "it may be newer than the restored cluster knows"
		case c.Unrecorded:
			text = "it may be the newest copy, but there is no record of what it holds"
		case c.Part(disk).Descent == api.DescentDiscarded:
			text = "a rollback or restore has discarded its data of " + disksText(r.discardedIn(c))
		case c.Part(disk).Diverged:
			text = "it has writes that the VM has continued without"
		default:
			text = "it is the newest copy that has not diverged"
		}
		if c.Origin != "" {
			text = c.Origin + "; " + text
		}
		choice := api.Errorf(api.CodeConflict, "%s: %s", c.Dated(), text)
		choice.Next = cmp.Or(next, "run: "+r.commandFor(c).String())
		refusal.Details = append(refusal.Details, choice)
	}
	return refusal
}

// commandFor repeats the request with a chosen copy.
func (r *recovery) commandFor(c *inventory.Copy) cmdline.Command {
	again := command("vm recover", r.vm, "").With("--from %s", c.ID)
	if r.args.AllDisks {
		again = again.With("--all-disks")
	}
	if r.args.Pool != "" {
		again = again.With("--pool %s", r.args.Pool)
	}
	return again
}

func (r *recovery) noCopy() error {
	message := "has no usable copy of " + disksText(diskNames(r.replaced))
	for _, c := range r.copies {
		if r.problems[c] != "" {
			message += fmt.Sprintf("; %s cannot be used: %s", c, r.problems[c])
			break
		}
	}
	return api.Errorf(api.CodeNotFound, "%s", message).On(api.KindVM, keyOf(r.vm)).
		Do("bring back a node, pool or store that has one; if none will ever return, detach the disk or delete the VM")
}

// used lists the chosen copies, in the order of the disks.
func (r *recovery) used() (used []*inventory.Copy) {
	for _, disk := range diskNames(r.replaced) {
		if c := r.sources[disk]; c != nil && !slices.Contains(used, c) {
			used = append(used, c)
		}
	}
	return used
}

// disksFrom names the disks that get a copy.
func (r *recovery) disksFrom(c *inventory.Copy) []string {
	return slices.DeleteFunc(diskNames(r.replaced), func(disk string) bool { return r.sources[disk] != c })
}
