package cli

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/vspheremove"
	"github.com/debvisor/debvisor/internal/client/vsphere"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

func (r *vsphereRun) showPlan(report *vspheremove.Report) error {
	if r.a.structured() {
		return r.a.emit(report)
	}
	vms := table{titles: []string{"SOURCE", "STATE", "POWER", "CPUS", "MEMORY", "DISKS", "DATASTORE"}, keep: []bool{true, true}}
	nics := table{titles: []string{"SOURCE", "PORT GROUP", "NETWORK", "MAC", "ADDRESSES"}, keep: []bool{false, true}, wrap: true}
	for _, vm := range report.VMs {
		vms.rows = append(vms.rows, vsphereRow(vm))
		for i, n := range vm.Source.NICs {
			network := "-"
			if i < len(vm.Networks) {
				network = cmp.Or(vm.Networks[i], network)
			}
			addresses := cmp.Or(strings.Join(n.Addresses, " "), "-")
			nics.rows = append(nics.rows, []string{clean(vm.Source.Name), clean(n.Network), network, clean(n.MAC), clean(addresses)})
		}
	}
	r.a.printf("%s", vms.render(r.a.limit()))
	if len(nics.rows) > 0 {
		r.a.printf("\n%s", nics.render(r.a.limit()))
	}
	r.showGrouped("Changes", report, func(vm *vspheremove.VM) []string { return vsphereChanges(vm, false) })
	r.showGrouped("Prepare the guest", report, func(vm *vspheremove.VM) []string { return vsphereChanges(vm, true) })
	r.showGrouped("Warnings", report, func(vm *vspheremove.VM) []string { return vm.Warnings })
	r.showGrouped("Blocked", report, vsphereProblems)
	r.a.printf("\n%s\n", vsphereCounts(report))
	switch {
	case report.Fits == nil && len(report.VMs) > vspheremove.VMsMax:
		r.a.printf("To check whether the VMs fit into the cluster, select at most %d.\n", vspheremove.VMsMax)
	case report.Fits == nil:
	case *report.Fits:
		r.a.printf("The cluster has room for all VMs that vSphere can export.\n")
	default:
		r.a.printf("The VMs do not all fit into the cluster.\n")
	}
	return nil
}

func vsphereRow(vm *vspheremove.VM) []string {
	var datastores []string
	for _, d := range vm.Source.Disks {
		if d.Datastore != "" && !slices.Contains(datastores, d.Datastore) {
			datastores = append(datastores, d.Datastore)
		}
	}
	return []string{clean(vm.Source.Path), vm.State, vspherePower(vm), fmt.Sprint(vm.Source.CPUs), api.FormatSize(vm.Source.MemoryBytes),
		api.FormatSize(vm.DiskBytes()), cmp.Or(clean(strings.Join(datastores, ",")), "-")}
}

func vspherePower(vm *vspheremove.VM) string {
	switch {
	case vm.Source.ID == "":
		return "unknown"
	case vm.Source.Template:
		return "template"
	case vm.Source.Running && vm.ShutDown:
		return "unknown"
	case vm.Source.Running:
		return api.PowerOn
	}
	return api.PowerOff
}

func vsphereChanges(vm *vspheremove.VM, ofGuest bool) (lines []string) {
	for _, f := range vm.Findings {
		item, isOfGuest := strings.CutPrefix(f.Item, "guest ")
		for _, n := range vm.Source.NICs { // so that all VMs share the line with a suggested command
			f.Detail = strings.Replace(f.Detail, " "+vm.Name+" "+n.MAC+" ", " VM MAC ", 1)
		}
		if f.Outcome == vmsource.Dropped {
			item += " (dropped)"
		}
		if f.Outcome != vmsource.Kept && isOfGuest == ofGuest {
			lines = append(lines, item+": "+f.Detail)
		}
	}
	return lines
}

func vsphereProblems(vm *vspheremove.VM) (lines []string) {
	for _, problem := range vm.Problems {
		lines = append(lines, problem.Error())
	}
	return lines
}

// showGrouped prints each line once, below the VMs that it applies to.
func (r *vsphereRun) showGrouped(title string, report *vspheremove.Report, linesOf func(*vspheremove.VM) []string) {
	var lines, groups []string
	names := map[string][]string{}
	for _, vm := range report.VMs {
		for _, line := range slices.Compact(slices.Sorted(slices.Values(linesOf(vm)))) {
			if names[line] == nil {
				lines = append(lines, line)
			}
			names[line] = append(names[line], clean(vm.Source.Name))
		}
	}
	texts := map[string]string{}
	for _, line := range lines {
		group := strings.Join(names[line], ", ")
		if len(names[line]) == len(report.VMs) && len(report.VMs) > 1 {
			group = "all VMs"
		}
		if texts[group] == "" {
			groups = append(groups, group)
		}
		texts[group] += "    - " + clean(line) + "\n"
	}
	if len(groups) > 0 {
		r.a.printf("\n%s:\n", title)
	}
	for _, group := range groups {
		r.a.printf("  %s\n%s", group, texts[group])
	}
}

func vsphereCounts(report *vspheremove.Report) string {
	counts := map[string]int{}
	for _, vm := range report.VMs {
		counts[vm.State]++
	}
	var parts []string
	for _, state := range []string{vspheremove.Imported, vspheremove.Rehearsed, vspheremove.Ready, vspheremove.Incomplete,
		vspheremove.Blocked, vspheremove.Failed} {
		if counts[state] > 0 {
			parts = append(parts, fmt.Sprint(counts[state], " ", state))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "This user can see no VM in vSphere") + "."
}

func (r *vsphereRun) showSteps(report *vspheremove.Report) {
	if r.a.structured() || !slices.ContainsFunc(report.VMs, (*vspheremove.VM).Pending) {
		return
	}
	r.a.printf("\n")
	if r.Rehearse {
		r.a.printf("+ network %s, isolated, unless it exists\n", vspheremove.RehearsalNetwork)
	}
	for _, vm := range report.VMs {
		if !vm.Pending() {
			continue
		}
		if vm.Source.Running && r.Rehearse {
			r.a.printf("~ %s: take and remove the snapshot %s\n", clean(vm.Source.Path), vsphere.Snapshot)
		} else if vm.Source.Running {
			r.a.printf("~ %s: shut down in vSphere\n", clean(vm.Source.Path))
		}
		step := "+ vm " + vm.Name
		if vm.State == vspheremove.Incomplete {
			step = "~ vm " + vm.Name + ": continue its import"
		}
		power := api.PowerOff
		if r.Starts(vm) {
			power = "started"
		}
		r.a.printf("%s (%s in pool %s on %s), %s\n", step, api.FormatSize(vm.DiskBytes()), vm.Pool, vm.Node, power)
	}
	r.a.printf("\n")
}

func copyTime(seconds float64) string {
	if seconds == 0 {
		return "-"
	}
	return (time.Duration(math.Ceil(seconds)) * time.Second).String()
}

func (r *vsphereRun) showResult(report *vspheremove.Report) error {
	t := table{titles: []string{"SOURCE", "SOURCE POWER", "RESULT", "VM", "COPY TIME"}, keep: []bool{false, true, true, true}}
	if r.Rehearse {
		t.titles = append(t.titles, "NETWORK")
	}
	for _, vm := range report.VMs {
		result := vm.State
		if vm.Started && vm.State != vspheremove.Blocked {
			result += ", started"
		}
		row := []string{clean(vm.Source.Path), vspherePower(vm), result, cmp.Or(vm.Name, "-"), copyTime(vm.CopySeconds), dash(vm.NetworkUse)}
		t.rows = append(t.rows, row[:len(t.titles)])
	}
	if err := r.a.printTable(report, t); err != nil || r.a.structured() {
		return err
	}
	r.showGrouped("Problems", report, vsphereProblems)
	r.a.printf("\n%s\n", vsphereCounts(report))
	if r.Rehearse {
		r.adviseAfterRehearsal(report)
	} else {
		r.adviseAfterImport(report)
	}
	return nil
}

func (r *vsphereRun) adviseAfterRehearsal(report *vspheremove.Report) {
	if report.EstimateSeconds == 0 {
		return
	}
	r.a.printf("Moving the rehearsed VMs will take about %s, with %d at a time.\n", copyTime(report.EstimateSeconds), r.Parallel)
	r.a.printf("Each VM will be down for its copy time, plus its shutdown and its boot.\n")
	if slices.ContainsFunc(report.VMs, func(vm *vspheremove.VM) bool { return vm.NetworkUse == vspheremove.NetworkSilent }) {
		r.a.printf("%sa silent copy has a NIC that sent nothing; its guest may not have booted, or not know the NIC\n", api.PlanWarning)
	}
	r.a.printf("Check each guest in the panel's console, or with: debvisor vm screenshot VM --out VM.png%s\n", r.TenantFlag())
	r.a.printf("Then delete the copies: %s\n", r.DeleteCopies(report.VMs))
}

func (r *vsphereRun) adviseAfterImport(report *vspheremove.Report) {
	var stopped, down []string
	imported := false
	for _, vm := range report.VMs {
		imported = imported || vm.State == vspheremove.Imported
		if vm.State == vspheremove.Imported && !vm.Started && !vm.Source.Template {
			stopped = append(stopped, vm.Name)
		}
		if vm.State == vspheremove.Failed && vm.ShutDown {
			down = append(down, clean(vm.Source.Name))
		}
	}
	if len(stopped) > 0 {
		r.a.printf("To start the imported VMs: debvisor vm start %s%s\n", strings.Join(stopped, " "), r.TenantFlag())
	}
	if imported {
		r.a.printf("The sources remain in vSphere. Keep them off, because they have the same addresses.\n")
		r.a.printf("To go back, run debvisor vm stop VM%s, and power its source on in vSphere.\n", r.TenantFlag())
		r.a.printf("The source lacks everything that the guest has written since the move.\n")
	}
	if len(down) > 0 {
		r.a.printf("%sthese VMs were asked to shut down, but are not imported: %s\n", api.PlanWarning, strings.Join(down, ", "))
		r.a.printf("Repeat the command to continue. To go back, power them on in vSphere, and delete their incomplete VMs here.\n")
	}
}

// vsphereOutcome fails if any VM has a problem.
func vsphereOutcome(report *vspheremove.Report) error {
	count := 0
	for _, vm := range report.VMs {
		if len(vm.Problems) > 0 {
			count++
		}
	}
	if count == 0 {
		return nil
	}
	return fmt.Errorf("there are problems with %d of %d VMs; resolve them, and repeat the command", count, len(report.VMs))
}
