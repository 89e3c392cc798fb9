package fsm

import "github.com/debvisor/debvisor/api"

func hostDiskService() service {
	return service{tasks: map[string]taskHooks{api.TaskSetUpPool: {submit: checkPoolSetup}, api.TaskWipeDisk: {submit: checkDiskTask}}}
}

// checkDiskTask allows one such task per node, so that no wipe waits behind the setup that puts its disk to use.
func checkDiskTask(tx *Tx, t *api.Task) *api.Error {
	args, err := taskArgs[api.HostDiskArgs](t)
	if err != nil {
		return err
	}
	if args.Node != t.Object {
		return api.Invalid("node", "is %q", args.Node).Allow("%s, which the task is about", t.Object)
	}
	for other := range Tasks.By(tx, "active", t.Kind+"/"+t.Object) {
		if other.Verb == api.TaskSetUpPool || other.Verb == api.TaskWipeDisk {
			return api.Errorf(api.CodeConflict, "task %s is working on its disks", other.Name).Do("wait for the task, or cancel it")
		}
	}
	return nil
}

func checkPoolSetup(tx *Tx, t *api.Task) *api.Error {
	if err := checkDiskTask(tx, t); err != nil {
		return err
	}
	args, _ := taskArgs[api.HostDiskArgs](t) // checked above
	if Nodes.Get(tx, args.Node).Witness {
		return api.Errorf(api.CodeConflict, "is a witness, and has no pools")
	}
	pool := Pools.Get(tx, args.Pool)
	if pool == nil {
		return missing("pool", api.KindPool, args.Pool)
	}
	if pool.LVM == nil && pool.ZFS == nil {
		return api.Invalid("pool", "pool %s has the driver %s", pool.Name, pool.Driver).Allow("a new name, or an lvm-thin or zfs pool")
	}
	// If the disks of these volumes are only unplugged, empty storage under the same name would hide them.
	for r := range Replicas.By(tx, "pool", pool.Name) {
		if r.Kind == api.KindVolume && r.Node == args.Node {
			return api.Invalid("pool", "pool %s already has volumes on this node", pool.Name).Do("choose another name")
		}
	}
	return nil
}
