// Package bmc runs the tasks that read or switch the power of another node through its BMC.
// It serves both package agent/board and the deprecated agent.Config.Board.
package bmc

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/ha/timing"
	"github.com/debvisor/debvisor/plugins"
)

// Times of asking a management board.
const (
	boardTimeout = 30 * time.Second       // for one attempt; then another node tries
	boardLook    = 250 * time.Millisecond // between two looks whether the machine is what was asked for
	boardWatch   = 10 * time.Second       // for which a silent node is watched by one task
)

// Task is the part of agent.Task that this package needs.
type Task interface {
	Row() *api.Task
	Args(into any) error
	View() *fsm.View
	State() *fsm.FSM
	Now() time.Time
	Wait(ctx context.Context, d time.Duration) bool
	Commit(ctx context.Context, percent int, step string) error
	Amend(change func(*api.Task))
}

// Power handles api.TaskPower.
type Power struct {
	// Open connects to a BMC for a task.
	Open func(task *api.Task, row *api.Board) (plugins.Board, error)
	// Retried reports whether the agent retries a task after this error.
	Retried func(error) bool
}

// Run carries out a task of verb TaskPower: it has the management board of another
// node look at the machine, or switch it, and reports what the board says. What follows
// from it the leader proposes.
func (p Power) Run(ctx context.Context, o Task) error {
	var args api.BoardArgs
	if err := o.Args(&args); err != nil {
		return err
	}
	row, n := fsm.Boards.Get(o.View(), o.Row().Object), fsm.Nodes.Get(o.View(), o.Row().Object)
	if row == nil || n == nil {
		return api.Errorf(api.CodeInvalid, "has no BMC that this node can use").On(api.KindNode, o.Row().Object)
	}
	if args.Entry != 0 && args.Entry != row.Modified {
		return api.Errorf(api.CodeConflict, "its BMC settings have changed since the task was created").On(api.KindNode, o.Row().Object)
	}
	ctx, cancel := context.WithTimeout(ctx, min(boardTimeout, o.Row().Deadline.Sub(o.Now())))
	defer cancel()
	board, err := p.Open(o.Row(), row)
	if err != nil {
		return err
	}
	said := api.BoardAnswer{}
	if said.Warning, err = rightMachine(ctx, board, row, n); err != nil {
		return err
	}
	if args.OfLoss() {
		err = findOff(ctx, o, board, args, &said)
	} else {
		err = p.operateBoard(ctx, o, board, args.Action, &said)
	}
	if err != nil && ctx.Err() != nil {
		err = api.Errorf(api.CodeUnavailable, "the BMC did not complete the action within %v", boardTimeout).On(api.KindBoard, row.Name)
	}
	if err != nil {
		return err
	}
	o.Amend(func(task *api.Task) { task.Board, task.Step = &said, "host power is "+said.Power })
	return nil
}

// rightMachine refuses a board that belongs to another machine than the node's: one that was
// registered by mistake would confirm that a machine is off which runs.
func rightMachine(ctx context.Context, board plugins.Board, row *api.Board, n *api.Node) (warning string, err error) {
	id, err := board.Identity(ctx)
	if err != nil {
		return "", err
	}
	want := row.UUID
	if want == "" {
		want = n.Hypervisor.MachineUUID
	}
	switch same, known := api.SameMachine(id, want); {
	case !known:
		return "cannot verify that the BMC belongs to this node: the BMC or the node reports no system UUID", nil
	case !same:
		return "", api.Errorf(api.CodeForbidden, "belongs to a different host: it reports system UUID %s, but the node has %s", printable(id),
			want).On(api.KindBoard, row.Name).
			Do("correct the BMC's address; if the address is right, set its uuid to the reported value")
	}
	return "", nil
}

// operateBoard does what somebody asked for. It may be called again when the end of the task
// could not be recorded: what is so already is left alone, and a reset is asked for once.
func (p Power) operateBoard(ctx context.Context, o Task, board plugins.Board, action string, said *api.BoardAnswer) (err error) {
	if action == api.BoardReset {
		said.Power = api.PowerOn
		return p.reset(ctx, o, board)
	}
	if said.Power, err = board.Power(ctx); err != nil || action == api.BoardStatus || said.Power == action {
		return err
	}
	if err := o.Commit(ctx, 10, "contacting the BMC"); err != nil {
		return err
	}
	if err := board.Switch(ctx, action); err != nil {
		return err
	}
	for {
		if said.Power, err = board.Power(ctx); err != nil || said.Power == action {
			return err
		}
		if !o.Wait(ctx, boardLook) {
			return ctx.Err()
		}
	}
}

// resetAsked is how far a task is once a reset may have been asked for. It stays with the
// task, whoever goes on with that.
const resetAsked = 50

// reset has the board reset the machine, at most once for a task.
func (p Power) reset(ctx context.Context, o Task, board plugins.Board) error {
	unsure := func(why string) error {
		return api.Errorf(api.CodeConflict, "may have been reset: %s", why).On(api.KindNode, o.Row().Object).
			Do("check the host; if it was not reset, run: debvisor node power %s reset", o.Row().Object)
	}
	if o.Row().Percent >= resetAsked {
		return unsure("the reset was sent to the BMC, but its result could not be recorded")
	}
	if err := o.Commit(ctx, resetAsked, "resetting the host through the BMC"); err != nil {
		return err
	}
	err := board.Switch(ctx, api.BoardReset)
	if err != nil && (p.Retried(err) || ctx.Err() != nil) {
		return unsure(printable(err.Error()))
	}
	return err
}

// findOff looks whether a node that is not heard is off, and with api.BoardFence switches it
// off. It is off only if the board says so twice, and what the machine had sent to disks
// has landed between.
func findOff(ctx context.Context, o Task, board plugins.Board, args api.BoardArgs, said *api.BoardAnswer) error {
	begun := time.Now()
	for offs := 0; ; {
		power, err := board.Power(ctx)
		if err != nil {
			return err
		}
		said.Power = power
		pause := boardLook
		if power == api.PowerOff {
			if offs++; offs == 2 {
				return nil
			}
			pause = timing.Landing
		} else {
			offs = 0
		}
		switch {
		case power == api.PowerOff:
		case args.Action == api.BoardFence && !said.Switched:
			if err := fence(ctx, o, board); err != nil {
				return err
			}
			said.Switched = true
		case args.Action == api.BoardWatch && (heardOrLost(o.State().Read(), o.Row().Object, args) || time.Since(begun) > boardWatch):
			return nil
		}
		if !o.Wait(ctx, pause) {
			return ctx.Err()
		}
	}
}

// fence switches a lost node off, if it is still lost: the log says so, since this node's
// replica may be old.
func fence(ctx context.Context, o Task, board plugins.Board) error {
	if err := o.Commit(ctx, 20, "fencing the unreachable node: powering it off through the BMC"); err != nil {
		return err
	}
	return board.Switch(ctx, api.BoardOff)
}

// heardOrLost reports whether a silent node has been heard again, or was given up.
func heardOrLost(view *fsm.View, node string, args api.BoardArgs) bool {
	n, l := fsm.Nodes.Get(view, node), fsm.Leases.Get(view, node)
	return n == nil || l == nil || n.Epoch != args.Epoch || l.Seq != args.Seq || n.Lease != api.NodeLive
}

func printable(text string) string { return api.CleanText(text, api.TextLengthMax) }
