package control

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/repeated"
	"github.com/debvisor/debvisor/internal/service/migration/lib/converge"
)

// Limits of moves.
const (
	moveTriesMax  = 3               // migrations of one VM for one drain or balancing
	movesPause    = time.Minute     // between looks when nothing changes
	movesCancel   = 5 * time.Second // to ask the migrations of a cancelled task to end
	endsTimeout   = 5 * time.Second // for what the machines at both ends of a move say
	lookKept      = time.Minute     // of a closeLook
	roundMovesMax = 16              // close looks that share one picture of the cluster
)

// MoveEnds asks the machines at both ends of a move for what they have against it: the VM's
// own, and those of the nodes in to, in turn, until one takes the guest. That is node; it is
// empty when there is none, and then reasons has what each of them said. A machine that cannot
// answer now is a reason of CodeUnavailable, and its node the last choice.
type MoveEnds func(ctx context.Context, vm *api.VM, to []string) (node string, reasons []*api.Error)

// moves is the migrations that one task of the leader asks for. They are tasks
// of their own, named after the task, the VM and the try: so the leader, or the
// next one, finds in the tables how far it has come, and asks for none twice.
type moves struct {
	c        *Control
	task     *api.Task
	parallel int  // that one node takes part in
	copies   bool // volumes that only the source sees are copied along
	refused  bool // something that was asked for since the last pause

	looks map[string]*closeLook // by ID of the VM

	round      Round // of the last close look; nil: the next one takes a new picture
	roundMoves int   // close looks that have used it
}

// closeLook is what was found out about the move of a VM with some effort, for a while: the
// state is looked at whenever it changes.
type closeLook struct {
	at      time.Duration // by the clock of this node
	to      string
	ends    []*api.Error // what MoveEnds said
	node    string       // that is to be named: placement alone would choose one whose machine does not take the guest
	reasons string       // that refusal was made of, beside those of each node
	refusal *api.Error
}

// moveState is how far the move of one VM is.
type moveState struct {
	try     int        // of the last migration; 0: none yet
	last    *api.Task  // the last migration
	reason  *api.Error // why the last try failed
	flying  bool       // it migrates, whoever asked for that
	arrived bool       // a migration was done
	given   bool       // up: all tries failed
}

func (m *moves) child(vm *api.VM, try int) string {
	return fmt.Sprintf("%s-%s-%d", m.task.Name, strings.SplitN(vm.ID, "-", 2)[0], try)
}

// state reads how far the move of a VM is.
func (m *moves) state(view *fsm.View, vm *api.VM) moveState {
	s := moveState{flying: migrates(view, vm)}
	for try := 1; try <= moveTriesMax; try++ {
		t := fsm.Tasks.Get(view, m.child(vm, try))
		if t == nil {
			return s
		}
		s.try, s.last = try, t
		switch {
		case !t.Ended():
			s.flying = true
			return s
		case t.State == api.TaskDone:
			s.arrived = true
			return s
		}
		again := t.Percent > 0 && repeated.Same(s.reason, t.Error)
		if s.reason = t.Error; s.reason == nil {
			s.reason = api.Errorf(api.CodeConflict, "was %s", t.State)
		}
		if converge.Stalled(t.Error) || repeated.IsFinal(t.Error) || again {
			break
		}
	}
	s.given = true
	return s
}

// migrates reports whether a VM is under way, or is to be.
func migrates(view *fsm.View, vm *api.VM) bool {
	if i := fsm.Instances.Get(view, vm.ID); i != nil && i.Migration != nil {
		return true
	}
	for t := range fsm.Tasks.By(view, "object", api.KindVM+"/"+api.Key(vm.Tenant, vm.Name)) {
		if t.Verb == api.TaskMigrate && !t.Ended() {
			return true
		}
	}
	return false
}

// refusal is everything that keeps a VM from moving, as somebody who asks for its
// migration is told it; nil: placement has yet to say where to.
func (m *moves) refusal(ctx context.Context, view *fsm.View, vm *api.VM, to string) *api.Error {
	look := m.look(ctx, view, vm, to)
	reasons := append(fsm.MigrationObstacles(view, vm), look.ends...)
	refusal := fsm.MigrationRefusal(vm, reasons, nil)
	i := fsm.Instances.Get(view, vm.ID)
	if refusal == nil || i == nil || i.Owner == "" {
		return refusal
	}
	if text := refusal.Error(); look.reasons != text {
		d := m.c.placer.Begin(view).Move(vm, i.Owner, api.MigrateArgs{Node: to, CopyStorage: m.copies}, m.c.now(view))
		look.reasons, look.refusal = text, fsm.MigrationRefusal(vm, reasons, &d)
	}
	return look.refusal
}

// look is the last close look at a VM, or a new one. A machine that cannot answer now is asked
// by the migration itself.
func (m *moves) look(ctx context.Context, view *fsm.View, vm *api.VM, to string) *closeLook {
	now := m.c.clock.Elapsed()
	if last := m.looks[vm.ID]; last != nil && last.to == to && now-last.at < lookKept {
		return last
	}
	look := &closeLook{at: now, to: to}
	if m.c.moveEnds != nil {
		fitting, node, ends := m.askEnds(ctx, view, vm, to)
		look.ends = slices.DeleteFunc(ends, func(e *api.Error) bool { return e.Code != api.CodeConflict })
		if node != "" && node != fitting[0] {
			look.node = node
		}
	}
	if m.looks == nil {
		m.looks = map[string]*closeLook{}
	}
	m.looks[vm.ID] = look
	return look
}

// askEnds asks the machines about the nodes that fit. The picture of an earlier look serves only while they agree with it, which
// decides nothing: the migration is then placed on a picture of its own.
func (m *moves) askEnds(ctx context.Context, view *fsm.View, vm *api.VM, to string) (fitting []string, node string, ends []*api.Error) {
	if m.roundMoves == roundMovesMax || m.state(view, vm).try > 0 {
		m.round = nil
	}
	reused := m.round != nil && to == ""
	fitting = m.fitting(view, vm, to)
	within, cancel := context.WithTimeout(ctx, endsTimeout)
	defer cancel()
	node, ends = m.c.moveEnds(within, vm, fitting)
	if len(ends) == 0 && node != "" && node == fitting[0] {
		return fitting, node, nil
	}
	m.round = nil
	if reused {
		return m.askEnds(ctx, view, vm, to)
	}
	return fitting, node, ends
}

// fitting lists the nodes that a VM may move to, best first: the one that is named, or those
// that placement finds.
func (m *moves) fitting(view *fsm.View, vm *api.VM, to string) []string {
	if to != "" {
		return []string{to}
	}
	i := fsm.Instances.Get(view, vm.ID)
	if i == nil || i.Owner == "" {
		return nil
	}
	if m.round == nil {
		m.round = m.c.placer.Begin(view)
		m.roundMoves = 0
	}
	m.roundMoves++
	d := m.round.Move(vm, i.Owner, api.MigrateArgs{CopyStorage: m.copies}, m.c.now(view))
	return d.Fitting()
}

// whole is a refusal in one line, with everything that it names.
func whole(err *api.Error) string {
	var parts []string
	for _, d := range err.Details {
		text := whole(d)
		if d.Kind == api.KindNode {
			text = d.Key + ": " + text
		}
		parts = append(parts, text)
	}
	if len(parts) == 0 {
		return err.Message
	}
	return err.Message + " (" + strings.Join(parts, "; ") + ")"
}

// begin asks for the migration of a VM, unless it cannot be; to may be empty: placement chooses
// among the nodes whose machines take the guest.
func (m *moves) begin(ctx context.Context, view *fsm.View, vm *api.VM, to string, try int) error {
	if refusal := m.refusal(ctx, view, vm, to); refusal != nil {
		return refusal
	}
	to = cmp.Or(to, m.looks[vm.ID].node)
	delete(m.looks, vm.ID) // another try looks anew
	request := converge.ForMaintenance(fsm.Settings(view), vm, api.MigrateArgs{Node: to, CopyStorage: m.copies})
	args, err := json.Marshal(request)
	if err != nil {
		return err
	}
	submit := fsm.TaskSubmit{Name: m.child(vm, try), Verb: api.TaskMigrate, Kind: api.KindVM, Object: api.Key(vm.Tenant, vm.Name), Args: args}
	if refusal := m.assignmentRefusal(view, vm, submit); refusal != nil {
		return refusal
	}
	_, err = m.c.propose(ctx, fsm.SubmitTask.Entry(submit))
	if err != nil && ctx.Err() == nil {
		m.refused = true
		m.c.log.Warn("cannot submit migration", "vm", submit.Object, "error", err)
	}
	return err
}

// assignmentRefusal tries the migration of a VM without a node in a dry run. The node of its disks has to take it first, and if it
// cannot, a drain would otherwise ask forever.
func (m *moves) assignmentRefusal(view *fsm.View, vm *api.VM, submit fsm.TaskSubmit) error {
	if i := fsm.Instances.Get(view, vm.ID); i != nil && i.Owner != "" {
		return nil
	}
	trial := fsm.SubmitTask.Entry(submit)
	trial.Time = m.c.now(view)
	_, _, err := m.c.cluster.State().Plan([]fsm.Entry{trial})
	return err
}

// wait blocks until the moves should be looked at again.
func (m *moves) wait(ctx context.Context, advanced <-chan struct{}) bool {
	accepted := !m.refused
	m.refused = false
	return waitForNews(ctx, accepted, movesPause, advanced)
}

// stop asks the migrations that are under way to end, when the task itself was
// cancelled. A change of the leader leaves them: the next leader takes them up.
func (m *moves) stop(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), movesCancel)
	defer cancel()
	view := m.c.cluster.State().Read()
	if now := fsm.Tasks.Get(view, m.task.Name); now != nil && !now.Cancel && !now.Ended() {
		return
	}
	for _, state := range []string{api.TaskPending, api.TaskRunning} {
		for t := range fsm.Tasks.By(view, "state", state) {
			if !strings.HasPrefix(t.Name, m.task.Name+"-") || t.Cancel {
				continue
			}
			if _, err := m.c.propose(ctx, fsm.CancelTask.Entry(fsm.TaskName{Name: t.Name})); err != nil {
				m.c.log.Warn("cannot cancel migration", "task", t.Name, "error", err)
			}
		}
	}
}

// busy counts the migrations that each node takes part in, whoever asked for
// them, as far as their destinations are known.
func busyMoves(view *fsm.View) map[string]int {
	busy := map[string]int{}
	for _, state := range []string{api.TaskPending, api.TaskRunning} {
		for t := range fsm.Tasks.By(view, "state", state) {
			if t.Verb != api.TaskMigrate {
				continue
			}
			if i := instanceOf(view, t.Object); i != nil && i.Owner != "" {
				busy[i.Owner]++
			}
			var args api.MigrateArgs
			if json.Unmarshal(t.Args, &args) == nil && args.Node != "" {
				busy[args.Node]++
			}
		}
	}
	return busy
}

// movesParallel is how many moves one node takes part in at a time.
func movesParallel(view *fsm.View, asked int) int {
	if asked > 0 {
		return asked
	}
	return fsm.Settings(view).MovesPerNode
}

// stuck is a VM with everything that keeps it where it is.
func stuck(vm string, why *api.Error) *api.Error {
	e := api.Errorf(api.CodeConflict, "%s", whole(why)).On(api.KindVM, vm)
	if converge.Stalled(why) {
		e.Next = why.Next
	}
	return e
}

// naming adds VMs that are stuck to an error, as many as a task keeps.
func naming(e *api.Error, vms []*api.Error) *api.Error {
	const most = 20
	slices.SortFunc(vms, func(a, b *api.Error) int { return strings.Compare(a.Key, b.Key) })
	if len(vms) > most {
		vms = append(vms[:most-1:most-1], api.Errorf(api.CodeConflict, "and %d more", len(vms)-most+1))
	}
	e.Details = vms
	return e
}
