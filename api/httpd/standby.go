package httpd

import (
	"cmp"
	"errors"
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/standby"
)

type standbysInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the VMs, or * for all; default: default"`
}

type standbyInput struct {
	Name   string `path:"name" maxLength:"63" doc:"name of the VM"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the VM; default: default"`
}

func registerStandbys(s *Server) error {
	const one = "/v1/vms/{name}/standby"
	right := func(verb authz.Verb) authz.Right {
		return authz.Right{Verb: verb, Kind: api.KindVM, Scope: authz.ScopeTenant}
	}
	return errors.Join(
		handle(s, route{method: http.MethodGet, path: "/v1/standbys", right: right(authz.List), answer: api.StandbyList{},
			summary: "List the standbys of VMs, with the writes that a failover could lose"}, listStandbys),
		handle(s, route{method: http.MethodGet, path: one, right: right(authz.Read), answer: api.StandbyStatus{},
			summary: "Show the standby of a VM"}, showStandby),
		handle(s, route{method: http.MethodPost, path: one + "/sync", right: right(authz.Migrate), change: true,
			body: api.StandbySyncArgs{}, bytes: VerbBytesMax, answer: api.Action{}, summary: "Replicate a VM to its standby now",
			about: "With confirm, it also needs the permission to revert the VM."}, syncStandby),
		handle(s, route{method: http.MethodPost, path: one + "/promote", right: right(authz.Migrate), change: true,
			body: api.StandbyPromoteArgs{}, bytes: VerbBytesMax, answer: api.Action{}, summary: "Move a VM to its standby",
			about: "Shuts the VM down, replicates its last writes if its disks are reachable, and starts it on the standby's node. " +
				"It also needs the permission to stop the VM, and with accept_loss to revert it."}, promoteStandby))
}

// visibleStandby omits the backups that the caller may not read.
func visibleStandby(x *exchange, view *fsm.View, s *api.LocalStandby) api.StandbyStatus {
	status := standby.Status(view, s, x.now())
	status.Diverged = slices.DeleteFunc(status.Diverged, func(name string) bool {
		return !x.sees(api.KindBackup, api.Key(status.Tenant, name))
	})
	return status
}

func listStandbys(x *exchange, _ *standbysInput) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	sel, err := x.selection(x.s.resources[api.KindVM], x.tenant, nil)
	if err != nil {
		return err
	}
	items := []api.StandbyStatus{}
	for s := range fsm.LocalStandbys.All(view) {
		vm := fsm.VMOfStandby(view, s)
		if (sel.tenant == "" || sel.tenant == vm.Tenant) && x.shows(sel, view, api.Key(vm.Tenant, vm.Name)) {
			items = append(items, visibleStandby(x, view, s))
		}
	}
	slices.SortFunc(items, func(a, b api.StandbyStatus) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.VM, b.VM))
	})
	x.index(view.Index())
	return x.answer(http.StatusOK, api.StandbyList{Items: items})
}

func showStandby(x *exchange, in *standbyInput) error {
	view, vm, err := x.freshVM(in.Name)
	if err != nil {
		return err
	}
	s := fsm.LocalStandbys.Get(view, vm.ID)
	if s == nil {
		return fsm.AdviseStandby(view, vm, api.Errorf(api.CodeNotFound, "has no standby").On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
	}
	x.index(view.Index())
	return x.answer(http.StatusOK, visibleStandby(x, view, s))
}

func syncStandby(x *exchange, in *vmInput) error {
	var args api.StandbySyncArgs
	if err := x.decodeOptional(&args); err != nil {
		return err
	}
	if args.Confirm {
		if err := x.alsoMay(x.verb(authz.Revert), api.KindVM, x.tenant, in.Name); err != nil {
			return err
		}
		view, vm, err := x.freshVM(in.Name)
		if err != nil {
			return err
		}
		if err := fsm.ConfirmObstacle(view, vm); err != nil { // cluster version 3 would accept it
			return err
		}
	}
	return x.vmTask(in, api.TaskStandbySync, args)
}

func promoteStandby(x *exchange, in *vmInput) error {
	var args api.StandbyPromoteArgs
	if err := x.decodeOptional(&args); err != nil {
		return err
	}
	if err := x.alsoMay(x.verb(authz.Stop), api.KindVM, x.tenant, in.Name); err != nil {
		return err
	}
	if args.AcceptLoss {
		if err := x.alsoMay(x.verb(authz.Revert), api.KindVM, x.tenant, in.Name); err != nil {
			return err
		}
	}
	return x.vmTask(in, api.TaskStandbyPromote, args)
}
