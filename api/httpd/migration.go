package httpd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

func (s *Server) registerMigration() error {
	return handle(s, route{method: http.MethodPost, path: "/v1/vms/{name}/migrate", right: authz.Right{Verb: authz.Migrate, Kind: api.KindVM, Scope: authz.ScopeTenant},
		change: true, body: api.MigrateArgs{}, bytes: VerbBytesMax, answer: api.Action{}, summary: "Migrate a VM to another node",
		about: "A running VM is migrated live. All checks run before the migration starts, and the error lists every obstacle."},
		(*exchange).migrate)
}

// migrate asks for a migration, or refuses it with every reason that is known.
func (x *exchange) migrate(in *vmInput) error {
	var args api.MigrateArgs
	if err := x.decodeOptional(&args); err != nil {
		return err
	}
	if err := args.Validate(); err != nil {
		return err
	}
	view, vm, err := x.freshVM(in.Name)
	if err != nil {
		return err
	}
	key := api.Key(x.tenant, in.Name)
	if first := fsm.Tasks.Get(view, x.derivedName("task")); first != nil && !in.Plan {
		var accepted api.MigrateArgs
		if err := json.Unmarshal(first.Args, &accepted); err == nil {
			args.Node = cmp.Or(args.Node, accepted.Node) // that movable chose
		}
		return x.vmTask(in, api.TaskMigrate, args) // the request was accepted before, and gets the first answer
	}
	decision, refusal := x.movable(view, vm, &args)
	if refusal != nil {
		return refusal
	}
	if !in.Plan {
		return x.vmTask(in, api.TaskMigrate, args)
	}
	raw, err := json.Marshal(args)
	if err != nil {
		return err
	}
	var moves []api.PlannedPlacement
	if decision != nil {
		moves = append(moves, api.PlannedPlacement{VM: key, Decision: *decision})
	}
	return x.planMoves(moves, fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: x.derivedName("task"), Verb: api.TaskMigrate, Kind: api.KindVM, Object: key, Args: raw}))
}

// movable decides where the guest would go, or tells everything that keeps it from
// moving. The leader decides again when it gives the task out: where it would choose a node
// whose machine does not take the guest, args name the one that does.
func (x *exchange) movable(view *fsm.View, vm *api.VM, args *api.MigrateArgs) (*api.Decision, error) {
	reasons := append(fsm.MigrationObstacles(view, vm), fsm.MigrationAsked(view, vm, args.Node)...)
	var decision *api.Decision
	from := fsm.MigrationSource(view, vm)
	possible := args.Node == "" || args.Node != from && fsm.Nodes.Get(view, args.Node) != nil
	if from != "" && possible && len(vm.Devices) == 0 {
		if x.s.cfg.Moves != nil {
			d := x.s.cfg.Moves(view, vm, *args)
			decision = &d
		}
		if x.s.cfg.MoveEnds != nil {
			reasons = append(reasons, x.moveEnds(vm, args, decision)...)
		}
	}
	if refusal := fsm.MigrationRefusal(vm, reasons, decision); refusal != nil {
		return nil, refusal
	}
	return decision, nil
}

// moveEnds is what the machines at both ends have against a move. One that cannot answer now
// has nothing against it: the task looks itself before anything moves. Without a named node
// the best of those that fit is taken whose machine takes the guest.
func (x *exchange) moveEnds(vm *api.VM, args *api.MigrateArgs, decision *api.Decision) []*api.Error {
	var to []string
	switch {
	case args.Node != "":
		to = []string{args.Node}
	case decision != nil:
		to = decision.Fitting()
	}
	node, reasons := x.s.cfg.MoveEnds(x.ctx(), vm, to)
	if args.Node == "" && decision != nil && node != "" && node != decision.Node {
		decision.Summary = fmt.Sprintf("migrates to %s: the host of %s cannot run this VM", node, decision.Node)
		args.Node, decision.Node = node, node
	}
	return slices.DeleteFunc(reasons, func(e *api.Error) bool { return e.Code == api.CodeUnavailable })
}
