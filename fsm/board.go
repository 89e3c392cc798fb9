package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Boards is the table of api.Board.
var Boards = table[api.Board](api.KindBoard,
	refers("secret", api.KindSecret, func(b *api.Board) []string { return []string{b.Credential()} }),
	inUseText[api.Board]("is the password of the board of node %s", always("change or delete the board first")),
	indexed("machine", func(b *api.Board) []string { return []string{b.At().String() + " " + b.System} }))

func boardService() service {
	return service{
		tables: []anyTable{Boards},
		rules:  map[string]any{api.KindBoard: rule[api.Board](checkBoard)},
		tasks:  map[string]taskHooks{api.TaskPower: {submit: checkPower, progress: checkPower, attempt: noteBoard}},
	}
}

// checkBoard is the rule of management boards: each is of a node, and of one only.
func checkBoard(tx *Tx, _, after *api.Board) *api.Error {
	if after == nil {
		return nil
	}
	if Nodes.Get(tx, after.Name) == nil {
		return missing("name", api.KindNode, after.Name)
	}
	for other := range Boards.By(tx, "machine", after.At().String()+" "+after.System) {
		if other.Name != after.Name {
			return api.Invalid("address", "is that of the board of node %s", other.Name).
				Do("look at which machine it switches: a wrong one would lose its VMs").
				Naming(api.KindBoard, other.Name)
		}
	}
	if lacksSecret(tx, after.Credential()) {
		return missing("secret", api.KindSecret, after.Credential()).Do("put the password there first: debvisor secret put %s", api.WrittenSecret(after.Secret))
	}
	return nil
}

// checkPower is the rule of a node.power task, when it is asked for, and again before its
// node does anything that cannot be undone.
func checkPower(tx *Tx, t *api.Task) *api.Error {
	args, err := taskArgs[api.BoardArgs](t)
	if err != nil {
		return err
	}
	if Boards.Get(tx, t.Object) == nil {
		return api.Errorf(api.CodeConflict, "has no management board").On(api.KindNode, t.Object).Do("declare it in a file: board %q { … }", t.Object)
	}
	if args.OfLoss() && RebootExpected(tx, t.Object, tx.Time) {
		return api.Errorf(api.CodeConflict, "is rebooting for an update, so BMC fencing is suspended").On(api.KindNode, t.Object)
	}
	switch args.Action {
	case api.BoardWatch:
		return watchObstacle(tx, t.Object, args)
	case api.BoardFence:
		if err := watchObstacle(tx, t.Object, args); err != nil {
			return err
		}
		return FenceObstacle(tx, t.Object)
	}
	return nil
}

// watchObstacle says why nobody is to ask whether a node that is not heard is off.
func watchObstacle(r Reader, node string, args api.BoardArgs) *api.Error {
	n := Nodes.Get(r, node)
	refuse := func(format string, args ...any) *api.Error {
		return api.Errorf(api.CodeConflict, format, args...).On(api.KindNode, node)
	}
	switch why := FailoverOff(r); {
	case n.Epoch != args.Epoch:
		return refuse("has registered again: it is on")
	case n.Lease != api.NodeLive && !n.Lost:
		return refuse("is known to have ended")
	case Boards.Get(r, node).Manual:
		return refuse("has a board that only people switch with")
	case why != "":
		return refuse("is not given up: failover is off: %s", why)
	case Boards.Get(r, node).Modified != args.Entry:
		return refuse("has another board by now")
	}
	return BoardDoubt(r, node)
}

// BoardDoubt says why the board of a node may be that of another machine, whose "off" would
// have VMs run twice; nil: in this epoch it has said "on" while the node's lease held, and
// never "off".
func BoardDoubt(r Reader, node string) *api.Error {
	refuse := func(format string, args ...any) *api.Error {
		return api.Errorf(api.CodeConflict, format, args...).On(api.KindNode, node)
	}
	b, l := Boards.Get(r, node), Leases.Get(r, node)
	switch {
	case b == nil || l == nil:
		return refuse("has no management board")
	case l.Board.Wrong(b.Modified, l.Seq):
		return refuse("has the board of another machine: it has said \"off\" while the node was heard").
			Do("correct its address; if it is the right one, delete it and declare it again")
	case l.Board.Entry != b.Modified || !l.Board.On:
		return refuse("has a board that has not said \"on\" yet since the node registered: it may be that of another machine")
	}
	return nil
}

// FenceObstacle says why a node is not to be switched off by its board although it was
// lost; nil: that brings VMs back, and ends none that could not start elsewhere. It may be
// cut off only, with guests that go on.
func FenceObstacle(r Reader, node string) *api.Error {
	refuse := func(format string, args ...any) *api.Error {
		return api.Errorf(api.CodeConflict, format, args...).On(api.KindNode, node)
	}
	if n := Nodes.Get(r, node); n == nil || !n.Lost {
		return refuse("is not lost")
	}
	waits := false
	for i := range Instances.By(r, "owner", node) {
		vm := first(VMs.By(r, "id_of", i.Name))
		if vm == nil || !vm.On() {
			continue
		}
		if tied := tiedTo(r, vm, node); tied != "" {
			return refuse("may still run vm %s/%s, %s", vm.Tenant, vm.Name, tied).
				Do("if the machine does not run, switch it off: debvisor node power %s off", node)
		}
		waits = true
	}
	if !waits {
		return refuse("has no VM that waits for it")
	}
	return nil
}

// tiedTo says why a VM could start on no other node; empty: by what is declared it could.
func tiedTo(r Reader, vm *api.VM, node string) string {
	var pools []*api.Pool
	for _, d := range vm.Disks {
		v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume))
		if v == nil {
			continue
		}
		pool := Pools.Get(r, v.Pool)
		if pool == nil || !pool.SeenByAll() {
			return fmt.Sprintf("whose disk %s no other node sees", d.Name)
		}
		pools = append(pools, pool)
	}
	for n := range Nodes.All(r) {
		if n.Name == node || n.Lease != api.NodeLive || n.Witness || n.Unschedulable || vm.Placement.Node != "" && vm.Placement.Node != n.Name ||
			len(vm.Placement.Nodes) > 0 && !api.MatchLabels(n.Labels, vm.Placement.Nodes) {
			continue
		}
		if NodeRuns(r, n, vm) && !slices.ContainsFunc(pools, func(p *api.Pool) bool { return !p.On(n.Name) }) {
			return ""
		}
	}
	return "which may start on no other node"
}

// noteBoard keeps what a board has said, or why it has not, with the task and the node.
func noteBoard(tx *Tx, t *api.Task, in TaskReport) {
	n, said := Nodes.Get(tx, t.Object), in.Board
	if n == nil || said == nil && t.Error == nil {
		return
	}
	answer := api.BoardAnswer{Node: t.Node, At: tx.Time}
	if said != nil {
		answer.Power, answer.Switched, answer.Warning = api.CleanText(said.Power, api.NameLengthMax), said.Switched, api.CleanText(said.Warning, api.TextLengthMax)
		t.Board = &answer
	} else {
		answer.Reason = api.CleanText(t.Error.Error(), api.TextLengthMax)
	}
	if doubt := proveBoard(tx, t, n, said); doubt != "" {
		answer.Warning = doubt
	}
	after := *n
	after.Board = answer
	Nodes.put(tx, after)
}

// proveBoard keeps what the answer tells of whether the board is that of the node's machine,
// and returns what speaks against it.
func proveBoard(tx *Tx, t *api.Task, n *api.Node, said *api.BoardAnswer) string {
	b, l := Boards.Get(tx, n.Name), Leases.Get(tx, n.Name)
	args, err := taskArgs[api.BoardArgs](t)
	if err != nil || b == nil || l == nil || l.Epoch != n.Epoch || n.Lease != api.NodeLive {
		return ""
	}
	// Who looks by hand asks whichever board there is: this one, if it was the same all the while.
	byHand := args.Action == api.BoardStatus && args.Entry == 0 && t.Created > b.Modified && said != nil && said.Power == api.PowerOn
	if args.Entry == b.Modified || byHand {
		after := *l
		if after.Board.Entry != b.Modified {
			after.Board = api.BoardProof{Entry: b.Modified}
		}
		p := &after.Board
		if !args.OfLoss() {
			p.At = tx.Time
			p.On = p.On || said != nil && said.Power == api.PowerOn
		}
		if said != nil && said.Power == api.PowerOff && !p.Off {
			p.Off, p.OffSeq = true, l.Seq
		}
		Leases.put(tx, after)
	}
	switch {
	case l.Board.Wrong(b.Modified, l.Seq):
		return tx.worded("this is the board of another machine: it has said \"off\" while the node was heard",
			`this BMC belongs to another host: it reported "off" while the node was reachable`)
	case args.Action == api.BoardStatus && said != nil && said.Power == api.PowerOff:
		return tx.worded("the node's lease holds: if it is heard, this is the board of another machine",
			"the node's lease is still valid: if the node is reachable, this BMC belongs to another host")
	}
	return ""
}

// boardFresh is how old a board's word may be: later somebody may have switched the
// machine on.
const boardFresh = 10 * time.Second

// StaleBoard reports whether what a task's board has said is too old by then.
func StaleBoard(t *api.Task, now time.Time) bool { return now.Sub(t.EndedAt) > boardFresh }

// offByBoard checks that a board has said that the machine is off, of this epoch of the
// node, and says how that came.
func offByBoard(tx *Tx, in NodeConfirmOff) (string, *api.Error) {
	t := Tasks.Get(tx, in.Task)
	if t == nil || t.Verb != api.TaskPower || t.Object != in.Node || t.State != api.TaskDone || t.Board == nil || t.Board.Power != api.PowerOff {
		return "", api.Errorf(api.CodeConflict, "was not found off by task %s", in.Task)
	}
	args, err := taskArgs[api.BoardArgs](t)
	if err != nil {
		return "", err
	}
	if !args.OfLoss() || args.Epoch != in.Epoch || args.Seq != in.Seq {
		return "", api.Errorf(api.CodeConflict, "was found off by task %s at another time", in.Task)
	}
	if StaleBoard(t, tx.Time) {
		return "", api.Errorf(api.CodeConflict, "was found off by task %s more than %v ago", in.Task, boardFresh)
	}
	if b := Boards.Get(tx, in.Node); b == nil || b.Modified != args.Entry {
		return "", api.Errorf(api.CodeConflict, "has another board than the one that was asked")
	}
	if err := BoardDoubt(tx, in.Node); err != nil {
		return "", err
	}
	if why := FailoverOff(tx); why != "" {
		return "", api.Errorf(api.CodeConflict, "is not given up: failover is off: %s", why)
	}
	how := tx.worded("says its board", "confirmed by its BMC")
	if t.Board.Switched {
		how = tx.worded("switched off by its board", "powered off by its BMC")
	}
	return fmt.Sprintf(", %s: node %s saw it at %s", how, t.Board.Node, t.Board.At.UTC().Format("15:04:05.0")), nil
}
