package copies

import (
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// codeNewerCopy is the code of a warning that a command passes over newer data.
const codeNewerCopy = "newer_copy"

func warning(code string, vm *api.VM, format string, args ...any) api.Note {
	return plannote.Warning(code, "vm %s "+format, append([]any{vm.Name}, args...)...).On(api.KindVM, keyOf(vm))
}

// notes says which copies a recovery uses, and what it loses.
func (r *recovery) notes() (notes []api.Note) {
	for _, d := range r.lost {
		notes = append(notes, plannote.Info("recovery", "disk %s of vm %s is %s: %s", d.Name(), r.vm.Name, d.State, d.Reason).
			On(api.KindVM, keyOf(r.vm)))
	}
	if len(r.lost) > 0 && r.lost[0].State != api.CopyIncomplete {
		notes[len(notes)-1].Text += "; if it is intact, bringing it back instead would lose nothing"
	}
	for _, c := range r.used() {
		notes = append(notes, r.lossNote(c))
		notes = append(notes, r.skippedNotes(c)...)
		notes = append(notes, r.discardedNotes(c)...)
		for _, part := range c.Parts {
			if part.Disk == "" && c.Kind == api.CopyBackup && r.wholeBackup() == nil {
				notes = append(notes, plannote.Info("recovery",
					"%s also holds disk %s, which the VM does not have[[; for its data, run: %s]]", c, part.Name,
					cmdline.New("backup restore %s --disk %s", c.Name(), part.Name).In(c.Tenant)).On(api.KindVM, keyOf(r.vm)))
			}
		}
	}
	if i := fsm.Instances.Get(r.view, r.vm.ID); i != nil && i.Executing() {
		notes = append(notes, warning("recovery", r.vm,
			"is shut down, and started again; first copy out any newer data that its guest can still read"))
	}
	if len(r.kept) > 0 {
		notes = append(notes, plannote.Info("recovery", "vm %s keeps the healthy %s", r.vm.Name, disksText(diskNames(r.kept))).
			On(api.KindVM, keyOf(r.vm)))
	}
	for _, note := range ReadOnlyStoreNotes(r.caller, r.view) {
		notes = append(notes, plannote.Warning("store_unlisted", "%s", note))
	}
	return append(notes, r.ageNotes()...)
}

func (r *recovery) lossNote(c *inventory.Copy) api.Note {
	disks := r.disksFrom(c)
	subject := fmt.Sprintf("gets %s from %s", disksText(disks), c.Dated())
	if c.Current {
		return plannote.Info("recovery", "vm %s %s, and loses no writes", r.vm.Name, subject).On(api.KindVM, keyOf(r.vm))
	}
	if r.promotes() { // the plan of the promotion has the loss
		return plannote.Info("recovery", "vm %s %s", r.vm.Name, subject).On(api.KindVM, keyOf(r.vm))
	}
	loss := r.loss(c)
	if loss == 0 {
		return warning("writes_lost", r.vm, "%s, and loses all writes that are not in it", subject)
	}
	return warning("writes_lost", r.vm, "%s, and loses up to %s of writes", subject, api.TimeSpan(loss))
}

// loss is the longest period of writes that a chosen copy may lack, in whole seconds; 0: it lacks none, or that is unknown.
func (r *recovery) loss(c *inventory.Copy) (loss time.Duration) {
	if c.Current || c.Undated || c.Diverged {
		return 0
	}
	for _, d := range r.replaced {
		if r.sources[d.Name()] == c {
			loss = max(loss, fsm.WritesLost(c.Time, d.Time))
		}
	}
	return loss
}

// skippedNotes names the newest copy that is passed over for an older one. If that cannot be read, it adds the newest that can.
func (r *recovery) skippedNotes(used *inventory.Copy) (notes []api.Note) {
	for _, c := range r.all {
		holds := slices.ContainsFunc(r.disksFrom(used), func(disk string) bool {
			return c.Part(disk) != nil && c.Part(disk).Descent != api.DescentDiscarded
		})
		if !holds || !c.Independent() || c.State == api.CopyLost && c.Kind != api.CopyStandby || !c.Newer(used) {
			continue
		}
		if !slices.Contains(r.copies, c) {
			return append(notes, warning(codeNewerCopy, r.vm, "has a newer copy, which you have no permission to read"))
		}
		problem := r.problem(c)
		if problem == "" || len(notes) == 0 {
			notes = append(notes, warning(codeNewerCopy, r.vm, "has newer data in %s, which is not used%s",
				c.Dated(), service.ReasonText(problem)))
		}
		if problem == "" {
			break
		}
	}
	return notes
}

// discardedNotes names the newest discarded copy that is passed over. It may also have writes from before the rollback's snapshot.
func (r *recovery) discardedNotes(used *inventory.Copy) []api.Note {
	for _, c := range r.copies {
		part := c.Part(r.disksFrom(used)[0])
		if part != nil && part.Descent == api.DescentDiscarded && c.MayExist() && c.Newer(used) {
			return []api.Note{warning(codeNewerCopy, r.vm, "does not use %s, whose data a rollback or restore has discarded", c.Dated())}
		}
	}
	return nil
}

// ageNotes warns of disks that hold different instants afterwards.
func (r *recovery) ageNotes() []api.Note {
	used := r.used()
	differs := func(c *inventory.Copy) bool { return !c.Time.Equal(used[0].Time) }
	if !slices.ContainsFunc(used, differs) && (len(r.kept) == 0 || used[0].Current) {
		return nil
	}
	note := warning("recovery", r.vm, "then has disks of different ages; check applications and volume groups that span them")
	if len(r.kept) > 0 && !r.args.AllDisks {
		note.Hint = note.Text + "; to avoid that, replace the healthy disks too"
		note.Text += "; to replace the healthy disks too, add --all-disks"
	}
	return []api.Note{note}
}

// newerWarnings names the newest copy that has newer data than the one which a command is about to use.
func newerWarnings(c service.Caller, in *inventory.Inventory, vm *api.VM, id string) []api.Note {
	newer := Visible(c, inventory.NewerThan(in.Of(vm), id))
	if len(in.LostDisks(vm)) == 0 { // the user goes back on purpose, and has just saved the present
		newer = slices.DeleteFunc(newer, func(one *inventory.Copy) bool { return one.Diverged })
	}
	if len(newer) == 0 {
		return nil
	}
	note := warning(codeNewerCopy, vm, "has newer data in %s%s", newer[0].Dated(), service.ReasonText(newer[0].Reason))
	return []api.Note{plannote.Advise(note, "; see: ", cmdline.New("vm copies %s", vm.Name).For(vm))}
}
