package cli

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// vmRow is what a user wants of a VM, and what became of it.
type vmRow struct {
	api.VM
	Instance *api.Instance `json:"instance,omitzero"`
	Fate     *api.Fate     `json:"fate,omitzero"`  // if its host were lost now
	State    string        `json:"state,omitzero"` // as the table shows it; unknown while the node is unreachable

	unmanaged bool // its node is unreachable, but keeps it running
}

// stateMigrating is shown for a guest that runs and is being moved.
const stateMigrating = "migrating"

// state is the instance's state, in a word.
func (r *vmRow) state() string {
	switch {
	case r.State != "":
		return r.State
	case r.unplacedAndOff():
		return api.InstanceStopped
	case r.Instance == nil:
		return api.InstancePending
	case r.Instance.Migration != nil:
		return stateMigrating
	}
	return r.Instance.State
}

// unplacedAndOff reports whether the VM needs no node until it is started.
func (r *vmRow) unplacedAndOff() bool {
	return !r.On() && (r.Instance == nil || r.Instance.State == api.InstancePending && !r.Instance.KeepsDisks())
}

func (r *vmRow) node() string {
	if r.Instance == nil {
		return ""
	}
	return r.Instance.Owner
}

// reason is why the VM is not what its user wants, or "".
func (r *vmRow) reason() string {
	switch {
	case r.unplacedAndOff():
		return ""
	case r.Instance == nil:
		return "waiting for placement"
	case r.unmanaged:
		return "node unmanaged: its VMs keep running; last reported: " + r.Instance.State
	case r.State == api.StateUnknown:
		return "node unreachable; last reported: " + r.Instance.State
	case r.Instance.State == api.InstancePending && r.Instance.Decision != nil && r.Instance.Decision.Node == "":
		return r.Instance.Decision.Summary
	}
	return r.Instance.Reason
}

func vms() *noun[vmRow] {
	kind, _ := api.LookupKind(api.KindVM)
	n := &noun[vmRow]{kind: kind, word: kind.Name, many: "virtual machines"}
	n.watches = []string{api.KindVM, api.KindInstance, api.KindNode}
	n.head = func(row *vmRow) *api.Meta { return &row.Meta }
	n.list, n.get = listVMs, getVM
	n.more, n.details = fatesOf, vmDetails
	n.remove = func(ctx context.Context, c *client.Client, tenant, name string, o ...client.Option) error {
		return client.Resource[api.VM](c, api.KindVM).Delete(ctx, tenant, name, 0, o...)
	}
	of := func(f func(i *api.Instance) string) func(*app, *vmRow) string {
		return func(_ *app, r *vmRow) string {
			if r.Instance == nil {
				return "-"
			}
			return dash(f(r.Instance))
		}
	}
	n.columns = slices.Concat([]column[vmRow]{nameColumn(n.head),
		{title: "STATE", keep: true, value: func(_ *app, r *vmRow) string { return r.state() }},
		{title: "POWER", wide: true, value: func(_ *app, r *vmRow) string { return cmp.Or(r.Power, api.PowerOn) }},
		{title: "NODE", value: func(_ *app, r *vmRow) string { return dash(r.node()) }},
		{title: "CPUS", keep: true, value: func(_ *app, r *vmRow) string { return strconv.Itoa(r.CPUs) }},
		{title: "MEMORY", keep: true, value: func(_ *app, r *vmRow) string { return api.FormatSize(r.MemoryBytes) }},
		{title: "ADDRESS", value: func(_ *app, r *vmRow) string { return dash(strings.Join(r.addresses(), ",")) }},
		{title: "STARTED", wide: true, value: func(a *app, r *vmRow) string {
			if r.Instance == nil {
				return "-"
			}
			return age(a.now(), r.Instance.StartedAt)
		}},
		{title: "OS", wide: true, value: func(_ *app, r *vmRow) string { return cmp.Or(r.OS, api.OSLinux) }},
		{title: "FIRMWARE", wide: true, value: func(_ *app, r *vmRow) string {
			return cmp.Or(r.Firmware, "bios") + map[string]string{api.On: ", Secure Boot"}[r.SecureBoot] + map[bool]string{true: ", TPM"}[r.TPM]
		}},
		wideColumn("DEVICES", devicesText),
		wideColumn("HARDWARE", hardwareText),
		wideColumn("SHUTDOWN TIMEOUT", func(r *vmRow) string { return api.TimeSpan(api.ShutdownOptions{}.Timeout(&r.VM, r.Instance)) }),
		wideColumn("HYPERVISOR", vmHypervisorText),
		{title: "ACCELERATION", wide: true, value: of(func(i *api.Instance) string { return i.Acceleration })},
		{title: "CPU MODEL", wide: true, value: of(func(i *api.Instance) string { return i.CPUModel })},
		{title: "RESTARTS", wide: true, value: of(func(i *api.Instance) string { return strconv.FormatUint(i.Restarts, 10) })},
		{title: "HA PROTECTED", wide: true, value: func(_ *app, r *vmRow) string {
			if r.Fate == nil {
				return "-"
			}
			return r.Fate.Text()
		}},
		{title: "NOTE", value: func(_ *app, r *vmRow) string { return r.note() }},
		{title: "PROTECTED", wide: true, value: func(_ *app, r *vmRow) string { return yesNo(r.Protected) }},
		{title: "LAST AUTO SNAPSHOT", wide: true, value: func(a *app, r *vmRow) string { last, _ := snapshotTimes(r, a.now()); return last }},
		{title: "NEXT SNAPSHOT", wide: true, value: func(a *app, r *vmRow) string { _, next := snapshotTimes(r, a.now()); return next }},
		{title: "PENDING", wide: true, value: func(_ *app, r *vmRow) string { return dash(strings.Join(r.pending(), "; ")) }},
		{title: "DRIFT", wide: true, value: of(func(i *api.Instance) string { return strings.Join(i.Drift, "; ") })},
	}, metaColumns(n.head))
	return n
}

// note is what a person should know about the VM at a glance.
func (r *vmRow) note() string {
	switch {
	case r.State == api.StateUnknown:
		return r.reason()
	case r.Instance != nil && r.Instance.Migration != nil:
		return "migrating to " + r.Instance.Migration.To + ": debvisor task show " + r.Instance.Migration.Task
	case r.Instance != nil && len(r.Instance.Drift) > 0:
		return "drift: " + r.Instance.Drift[0]
	case len(r.pending()) > 0:
		return "pending: " + r.pending()[0]
	case r.state() == api.InstanceRunning && r.Instance.Simulated:
		return "simulated"
	case r.state() == api.InstanceRunning:
		return "-"
	}
	return dash(r.reason())
}

func listVMs(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[vmRow], error) {
	list, err := client.Resource[api.VM](c, api.KindVM).All(ctx, o)
	if err != nil {
		return nil, err
	}
	read := client.ReadOptions{At: o.At, Stale: o.Stale}
	if o.At == 0 {
		read.MinIndex = list.Index
	}
	instances, err := client.Resource[api.Instance](c, api.KindInstance).All(ctx, client.ListOptions{ReadOptions: read})
	if err != nil {
		return nil, err
	}
	byID := make(map[string]*api.Instance, len(instances.Items))
	for i := range instances.Items {
		byID[instances.Items[i].Name] = &instances.Items[i]
	}
	out := &client.List[vmRow]{Index: list.Index}
	for _, vm := range list.Items {
		out.Items = append(out.Items, vmRow{VM: vm, Instance: byID[vm.ID]})
	}
	return out, setStates(ctx, c, tenantOf(o), read, out.Items)
}

func getVM(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*vmRow, error) {
	vm, _, err := client.Resource[api.VM](c, api.KindVM).Get(ctx, tenant, name, o)
	if err != nil {
		return nil, err
	}
	instance, _, err := client.Resource[api.Instance](c, api.KindInstance).Get(ctx, "", vm.ID, o)
	if err != nil && api.CodeOf(err) != api.CodeNotFound {
		return nil, err
	}
	rows := []vmRow{{VM: *vm, Instance: instance}}
	return &rows[0], setStates(ctx, c, tenant, o, rows)
}

// fatesOf adds to VMs what the loss of their hosts would do. In a cluster that is
// too large to say it of all, for whoever may not list VMs, and where the node that
// answers is of a version that does not say it, they go without.
func fatesOf(ctx context.Context, c *client.Client, tenant string, rows []vmRow) error {
	one := ""
	if len(rows) == 1 {
		tenant, one = rows[0].Tenant, rows[0].Name
	}
	fates, err := c.Fates(ctx, tenant, one)
	if slices.Contains([]api.Code{api.CodeLimit, api.CodeForbidden, api.CodeNotFound}, api.CodeOf(err)) {
		return nil
	}
	byKey := make(map[string]*api.Fate, len(fates))
	for i := range fates {
		byKey[fates[i].VM] = &fates[i]
	}
	for i := range rows {
		rows[i].Fate = byKey[api.Key(rows[i].Tenant, rows[i].Name)]
	}
	return err
}

func vmCommand(a *app) *cobra.Command {
	n := vms()
	protect := protectCommands(a, api.KindVM, n, func(v *api.VM) *bool { return &v.Protected })
	cmd := n.command(a, createVMCommand(a), setVMCommand(a), diskCommand(a), nicCommand(a), cdromCommand(a), cloneVMCommand(a),
		exportVMCommand(a), importVMCommand(a), adoptVMCommand(a), adoptDisksCommand(a), replicateVMCommand(a),
		migrateCommand(a), deleteVMCommand(a, n), renameVMCommand(a), rebuildVMCommand(a), protect[0], protect[1],
		snapshotCommand(a), guestCommand(a), consoleCommand(a), logCommand(a), screenshotCommand(a), vmStatsCommand(a))
	cmd.AddCommand(vmIPCommand(a), vmSSHCommand(a), vmCopiesCommand(a), vmEncryptionCommand(a), recoverVMCommand(a))
	cmd.AddCommand(append(powerCommands(a), labelVMCommand(a))...)
	for _, path := range []string{"start", "stop", "restart", "pause", "resume", "delete", "set", "label", "migrate", "protect",
		"unprotect", "snapshot create"} {
		sub, _, _ := cmd.Find(strings.Fields(path)) // they were all added above
		selectable(a, sub)
	}
	cmd.Short = "Manage VMs: power, live migration, snapshots, HA, console"
	return cmd
}

func onNode(r *vmRow) string {
	if r.node() == "" {
		return ""
	}
	return " on " + r.node()
}

// pending returns the changes that the guest lacks, under their names in HCL. It omits a maximum that only follows its size.
func (r *vmRow) pending() (changes []string) {
	if r.Instance == nil {
		return nil
	}
	waits := func(field string) bool {
		return slices.ContainsFunc(r.Instance.Pending, func(change string) bool { return strings.HasPrefix(change, field+": ") })
	}
	implied := map[string]bool{"cpus_max": r.CPUsMax == 0 && waits("cpus"), "memory_max_bytes": r.MemoryMax == 0 && waits("memory_bytes")}
	for _, change := range r.Instance.Pending {
		field, _, _ := strings.Cut(change, ": ")
		if !implied[field] {
			changes = append(changes, strings.TrimSuffix(field, "_bytes")+change[len(field):])
		}
	}
	return changes
}
