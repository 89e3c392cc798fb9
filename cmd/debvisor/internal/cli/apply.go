package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/client/awayplan"
	"github.com/debvisor/debvisor/internal/client/hiddenvalue"
	"github.com/debvisor/debvisor/internal/client/setplan"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/lib/redact"
)

// fileFlags are the flags of commands that read files.
type fileFlags struct {
	variableFlags
	files []string
	set   string
	prune bool
	purge bool
}

func (f *fileFlags) flags(cmd *cobra.Command, prune bool) {
	s := cmd.Flags()
	s.StringArrayVarP(&f.files, "file", "f", nil, "HCL file, directory of HCL files, or - for standard input; may be repeated")
	f.variableFlags.flags(cmd)
	s.StringVar(&f.set, "set", "", "name of the set that tracks the applied objects (default: the file name)")
	if prune {
		s.BoolVar(&f.prune, "prune", false, "delete objects of this set that the files no longer declare; needs a named set")
	}
	_ = cmd.MarkFlagRequired("file")
	_ = cmd.MarkFlagFilename("file", "hcl")
}

// With this flag, plan exits as Terraform's does.
const (
	detailedExitFlag = "detailed-exitcode"
	statusChanges    = 2
)

const planLong = `The diff marks objects to create (+), change (~) and delete (-), and shows where
VMs would be placed. docs/hcl.md describes the file format.`

func planCommand(a *app) *cobra.Command {
	var f fileFlags
	var detailed bool
	cmd := &cobra.Command{
		Use: "plan -f FILE", Short: "Show the changes that apply would perform (dry run)",
		Long:    "Compares HCL files with the cluster and shows the changes, as a dry run.\n\n" + planLong,
		Example: "  debvisor plan -f shop.hcl\n  debvisor plan -f shop.hcl --prune -o json",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.client()
			if err != nil {
				return err
			}
			p, err := a.plan(cmd, c, &f, false)
			if err != nil {
				return err
			}
			defer a.showOutputs(p.Outputs)
			if err := a.showProposal(p); err != nil || !detailed || len(p.apply.Operations) == 0 {
				return err
			}
			return &exitError{status: statusChanges}
		},
	}
	f.flags(cmd, true)
	cmd.Flags().BoolVar(&detailed, detailedExitFlag, false, "exit with status 2 if there are changes; a usage error then has status 1")
	addRiskFlag(cmd)
	return cmd
}

// applyFlags are the flags of apply and destroy.
type applyFlags struct {
	fileFlags
	change
	waiting
	yes bool
}

func applyCommand(a *app) *cobra.Command {
	var f applyFlags
	cmd := &cobra.Command{
		Use: "apply -f FILE", Short: "Create or update the objects declared in HCL files",
		Long: `Creates or updates the objects declared in HCL files. It shows the plan, asks
for confirmation, applies exactly that plan, and waits until the VMs run. If an
object in the plan has changed in the meantime, nothing is applied. Applying the
same files again changes nothing.

Without a terminal it does not ask. Deleted disks go to the trash. In a cluster
without a trash, deleting the disk of a removed block requires --yes.

` + planLong,
		Example: "  debvisor apply -f shop.hcl\n  debvisor apply -f shop.hcl --prune --yes",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.carryOut(cmd, &f, false)
		},
	}
	f.fileFlags.flags(cmd, true)
	f.changeFlags(cmd)
	return cmd
}

func destroyCommand(a *app) *cobra.Command {
	var f applyFlags
	cmd := &cobra.Command{
		Use: "destroy -f FILE", Short: "Delete the objects declared in HCL files",
		Long: "Deletes the objects declared in HCL files and those created for them, VMs first.\nIt shows the plan and, on a " +
			"terminal, asks for confirmation.",
		Example: "  debvisor destroy -f shop.hcl --plan\n  debvisor destroy -f shop.hcl",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.carryOut(cmd, &f, true)
		},
	}
	f.fileFlags.flags(cmd, false)
	cmd.Flags().BoolVar(&f.purge, "purge", false, "delete the data immediately instead of moving it to the trash")
	f.changeFlags(cmd)
	return cmd
}

func (f *applyFlags) changeFlags(cmd *cobra.Command) {
	f.change.flags(cmd)
	f.waiting.flags(cmd)
	cmd.Flags().BoolVarP(&f.yes, "yes", "y", false, "do not ask for confirmation")
}

// proposal is what files would change, as it was planned.
type proposal struct {
	Set         string                 `json:"set,omitzero"`
	Differences []spec.Difference      `json:"-"`
	Changes     []plannedChange        `json:"changes"`
	Placements  []api.PlannedPlacement `json:"placements"`
	Effects     []api.PlannedEffect    `json:"effects,omitzero"`
	Costs       []api.PlannedCost      `json:"costs,omitzero"`
	Networks    []api.HostNetworkPlan  `json:"host_networks,omitzero"`
	Guests      []string               `json:"guests,omitzero"` // how guests are stopped, or their hardware changes
	Warnings    []string               `json:"warnings,omitzero"`
	Risks       []api.Risk             `json:"risks,omitzero"`        // also among the warnings
	Schedules   []string               `json:"schedules,omitzero"`    // the next slots of each changed job, and downloads
	Backtests   []string               `json:"backtests,omitzero"`    // how often each changed alert rule would have fired
	NoteDetails []api.Note             `json:"note_details,omitzero"` // all notes, including those in the lists above
	Outputs     setOutputs             `json:"outputs,omitzero"`
	apply       api.Apply
	late        api.Apply // after it: pools whose volumes have to be gone before
	desired     []spec.Object
	renamed     []string // "kind/key" of the rows that the renames change

	retiresKeysOf string // a backup store that loses a recovery key
}

// plannedChange is a difference for programs.
type plannedChange struct {
	Action string            `json:"action"`
	Kind   string            `json:"kind"`
	Key    string            `json:"key"`
	Fields []api.FieldChange `json:"fields,omitzero"`
	Note   string            `json:"note,omitzero"`
}

// plan reads the files, compares them with the cluster and lets the cluster
// check the outcome.
func (a *app) plan(cmd *cobra.Command, c *client.Client, f *fileFlags, destroy bool) (*proposal, error) {
	set, err := a.readFiles(cmd, f)
	if err != nil {
		return nil, err
	}
	return a.planSet(cmd, c, f, set, destroy)
}

// planToApply is plan, but first imports and scans the images whose score a compliance rule needs.
func (a *app) planToApply(cmd *cobra.Command, c *client.Client, f *applyFlags, destroy bool) (p *proposal, _ error) {
	if f.plan || destroy {
		return a.plan(cmd, c, &f.fileFlags, destroy)
	}
	set, err := a.readFiles(cmd, &f.fileFlags)
	if err != nil {
		return nil, err
	}
	err = a.scanningFirst(cmd.Context(), c, func() (_ []spec.Object, err error) {
		p, err = a.planSet(cmd, c, &f.fileFlags, set, false)
		return set.Objects, err
	})
	return p, err
}

func (a *app) planSet(cmd *cobra.Command, c *client.Client, f *fileFlags, set *spec.Set, destroy bool) (*proposal, error) {
	if err := f.checkSetName(set); err != nil {
		return nil, err
	}
	if err := checkTenantLimits(set.Objects, a.tenant); err != nil && !destroy {
		return nil, err
	}
	have, err := readExisting(cmd.Context(), c, set.Objects, f.prune)
	if err != nil {
		return nil, err
	}
	away, err := awayplan.Read(cmd.Context(), c, slices.Concat(set.Objects, have.list))
	if err != nil {
		return nil, err
	}
	for _, plan := range away {
		a.skipClashes(plan, set, have)
	}
	p := &proposal{Set: set.Name, desired: set.Objects}
	if destroy {
		p.desired, p.Differences = nil, spec.Destroy(set.Objects, have.current)
	} else {
		if err := p.compare(cmd.Context(), c, set, have, f.prune); err != nil {
			return nil, err
		}
		a.skipAway(away, p)
		p.addNotes(healthWarnings(cmd.Context(), c, set.Objects, have)...)
	}
	if err := f.checkOwners(set, p.Differences); err != nil {
		return nil, err
	}
	if err := p.reviewRecoveryKeys(cmd.Context(), a, c); err != nil {
		return nil, err
	}
	if err := p.operations(f.purge); err != nil || len(p.apply.Operations) == 0 {
		return p, err
	}
	var plan api.Plan
	_, err = c.Apply(cmd.Context(), &p.apply, client.AsPlan(&plan))
	if api.CodeOf(err) == api.CodeConflict && api.AsError(err).Kind == api.KindPool { // as in cluster version 1
		p.postpone()
		_, err = c.Apply(cmd.Context(), &p.apply, client.AsPlan(&plan))
	}
	if err != nil {
		return nil, p.locate(err, p.apply.Operations)
	}
	p.Risks = plan.Risks
	p.Placements, p.Effects, p.Costs, p.Networks = plan.Placements, plan.Effects, plan.Costs, plan.HostNetworks
	p.addNotes(slices.DeleteFunc(plan.NoteDetails, func(n api.Note) bool { return n.Code == plannote.DeclaredInFiles })...)
	err = p.complete(&plan)
	for _, d := range p.Differences {
		if d.Action != spec.None {
			fields := redact.PlanFields(d.Fields)
			p.Changes = append(p.Changes, plannedChange{Action: d.Action, Kind: d.Kind, Key: d.Key, Fields: fields, Note: d.Note})
		}
	}
	return p, err
}

// locate puts the file and line of the refused object before the error of an apply of these operations.
func (p *proposal) locate(err error, sent []api.Operation) error {
	refusal, ok := errors.AsType[*api.Error](err)
	if !ok {
		return err
	}
	kind, key, field := refusal.Kind, refusal.Key, refusal.Field
	var i uint
	if _, err := fmt.Sscanf(field, "operations[%d]", &i); err == nil && i < uint(len(sent)) {
		kind, _, _ = strings.Cut(sent[i].Op, ".")
		k, _ := api.LookupKind(kind)
		head := headOf(sent[i].Body)
		key = k.Key(head.Tenant, head.Name)
		_, field, _ = strings.Cut(field, ".")
	}
	for _, d := range p.Differences {
		if d.Kind == kind && d.Key == key && d.At.Line > 0 {
			refusal.Field = field
			return fmt.Errorf("%s: %w", strings.TrimSuffix(d.At.String(), ":0"), err) // zone files have no columns
		}
	}
	return err
}

// readFiles parses the files that belong together.
func (a *app) readFiles(cmd *cobra.Command, f *fileFlags) (*spec.Set, error) {
	o, err := f.read(a, cmd, f.files)
	if err != nil {
		return nil, err
	}
	o.Tenant = a.tenantName()
	o.DNSDomain = a.dnsDomainLookup(cmd.Context())
	o.Set = cmp.Or(f.set, f.guessedSet())
	var files []spec.File
	for _, name := range f.files {
		more, err := a.readFile(name)
		if err != nil {
			return nil, err
		}
		if len(more) > 1 {
			more = slices.DeleteFunc(more, f.isVarFile)
		}
		files = append(files, more...)
	}
	return a.parseFiles(cmd.Context(), files, o)
}

// readFile reads one file, the .hcl files of a directory, or the input.
func (a *app) readFile(name string) ([]spec.File, error) {
	if name == "-" {
		raw, err := io.ReadAll(io.LimitReader(a.in, spec.FileSizeMax+1))
		if err != nil {
			return nil, fmt.Errorf("read standard input: %w", err)
		}
		return []spec.File{{Name: "input", Data: raw}}, nil
	}
	names := []string{name}
	if stat, err := os.Stat(name); err == nil && stat.IsDir() {
		if names, err = filepath.Glob(filepath.Join(name, "*.hcl")); err != nil {
			return nil, fmt.Errorf("list %s: %w", name, err)
		}
		if len(names) == 0 {
			return nil, fmt.Errorf("%s contains no .hcl files", name)
		}
	}
	var files []spec.File
	for _, n := range names {
		file, err := os.Open(n)
		if err != nil {
			return nil, err
		}
		raw, err := io.ReadAll(io.LimitReader(file, spec.FileSizeMax+1))
		if err := errors.Join(err, file.Close()); err != nil {
			return nil, fmt.Errorf("read %s: %w", n, err)
		}
		files = append(files, spec.File{Name: n, Data: raw})
	}
	return files, nil
}

// inventory is what the cluster has of the kinds that matter.
type inventory struct {
	list []spec.Object
	at   map[string]api.Object // by "kind/key"
}

func (e *inventory) current(kind, key string) api.Object { return e.at[kind+"/"+key] }

// readExisting lists the kinds that the files declare, or all of them where
// something may have to be pruned.
func readExisting(ctx context.Context, c *client.Client, desired []spec.Object, all bool) (*inventory, error) {
	e := &inventory{at: map[string]api.Object{}}
	var index uint64
	for _, k := range api.Kinds() {
		declared := slices.ContainsFunc(desired, func(o spec.Object) bool { return o.Kind == k.Name })
		if !k.UserEdits || !declared && !all {
			continue
		}
		o := client.ListOptions{ReadOptions: client.ReadOptions{MinIndex: index}, All: k.TenantScope, Limit: listPage}
		for {
			page, err := c.Objects(ctx, k, o)
			if !declared && api.CodeOf(err) == api.CodeForbidden {
				break // as with hidden objects, users prune only what they may list
			}
			if err != nil {
				return nil, fmt.Errorf("list %s: %w", k.Plural, err)
			}
			for _, raw := range page.Items {
				if err := e.add(k, raw); err != nil {
					return nil, err
				}
			}
			index = max(index, page.Index)
			if o.After = page.Next; o.After == "" {
				break
			}
		}
	}
	return e, nil
}

const listPage = 1000

func (e *inventory) add(k api.Kind, raw json.RawMessage) error {
	v := spec.NewObject(k.Name)
	if err := json.Unmarshal(raw, v); err != nil {
		return fmt.Errorf("decode %s: %w", k.Name, err)
	}
	key := k.Key(v.Head().Tenant, v.Head().Name)
	e.list = append(e.list, spec.Object{Kind: k.Name, Key: key, Value: v})
	e.at[k.Name+"/"+key] = v
	return nil
}

// resolveHidden finds out which of the values that the caller may not see are as the files declare them.
func (e *inventory) resolveHidden(ctx context.Context, c *client.Client, desired []spec.Object) error {
	for _, k := range api.Kinds() {
		var pairs []hiddenvalue.Pair
		for _, o := range desired {
			if o.Kind == k.Name && e.current(o.Kind, o.Key) != nil {
				pairs = append(pairs, hiddenvalue.Pair{Declared: o.Value, Stored: e.current(o.Kind, o.Key)})
			}
		}
		resolved, err := hiddenvalue.Resolve(ctx, c, k, pairs...)
		if err != nil {
			return err
		}
		for key, o := range resolved {
			e.at[k.Name+"/"+key] = o
		}
	}
	return nil
}

// operations turns the differences into what is sent: each change with the
// revision that the plan saw.
func (p *proposal) operations(purge bool) error {
	p.Changes, p.Placements = []plannedChange{}, []api.PlannedPlacement{}
	apply, err := setplan.Operations(p.Differences, purge)
	if err != nil {
		return err
	}
	for _, ref := range p.renamed {
		delete(apply.Revisions, ref)
	}
	p.apply.Operations = append(p.apply.Operations, apply.Operations...)
	p.apply.Revisions = apply.Revisions
	return nil
}

// showProposal writes the diff and the placements.
func (a *app) showProposal(p *proposal) error {
	if a.structured() {
		return a.emit(p)
	}
	render := spec.RenderDiff
	if a.limit() == 0 {
		render = spec.RenderDiffUncut
	}
	a.printf("%s", render(p.Differences, a.color()))
	a.showNetworkPlans(p.Networks...)
	a.showNotes("", p.NoteDetails)
	for i := range p.Effects {
		a.showEffect(&p.Effects[i])
	}
	for _, placement := range p.Placements {
		where := "not placed yet"
		if placement.Decision.Node != "" {
			where = "on " + placement.Decision.Node
		}
		a.say(2, fmt.Sprintf("vm %s: %s: %s", placement.VM, where, placement.Decision.Summary))
	}
	a.showCosts(p.Costs)
	return nil
}

// carryOut plans, shows, asks, applies and waits.
func (a *app) carryOut(cmd *cobra.Command, f *applyFlags, destroy bool) error {
	ctx := cmd.Context()
	c, err := a.client()
	if err != nil {
		return err
	}
	p, err := a.planToApply(cmd, c, f, destroy)
	if err != nil {
		return err
	}
	if len(p.apply.Operations) == 0 && !f.plan {
		if err := f.awaitDownloads(cmd, a, c, p); err != nil {
			return err
		}
		return a.showUnchanged(p)
	}
	if f.plan || !a.structured() {
		if err := a.showProposal(p); err != nil || f.plan {
			return err
		}
	}
	if a.structured() {
		a.asText(func() { a.showNetworkPlans(p.Networks...) })
		a.reportNotes(plannote.Warnings(p.NoteDetails))
	}
	if err := p.mayRetireKeys(a, f.yes); err != nil {
		return err
	}
	if !f.yes {
		if ok, err := a.confirm("apply these changes?", true); err != nil || !ok {
			return err
		}
	}
	var options []client.Option
	if f.requestID != "" {
		options = append(options, client.WithRequestID(f.requestID))
	}
	applied, err := c.Apply(ctx, &p.apply, options...)
	if err != nil {
		return err
	}
	if err := f.awaitDownloads(cmd, a, c, p); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	if !f.wait {
		a.leaveLate(&p.late)
	}
	if applied.Task != nil {
		if !f.wait {
			return a.result(applied, "the remaining changes continue in task %s", applied.Task.Name)
		}
		if _, err := a.waitTask(ctx, c, applied.Task.Name); err != nil {
			return err
		}
	}
	if err := a.applyLate(ctx, c, &p.late); err != nil {
		return err
	}
	return a.afterApply(ctx, c, p, f.wait)
}

// showUnchanged ends an apply that has nothing to change.
func (a *app) showUnchanged(p *proposal) error {
	defer a.showOutputs(p.Outputs)
	a.reportNotes(p.NoteDetails)
	if a.structured() || len(p.Warnings) == 0 {
		return a.result(outcome{Warnings: p.Warnings, NoteDetails: p.NoteDetails, Outputs: p.Outputs}, "nothing to do")
	}
	a.printf("nothing to do, but see the warnings above\n")
	return nil
}

// outcome is what apply and destroy tell programs.
type outcome struct {
	Changed     int        `json:"changed"`
	VMs         []vmRow    `json:"vms,omitzero"`
	Warnings    []string   `json:"warnings,omitzero"` // of the plan
	NoteDetails []api.Note `json:"note_details,omitzero"`
	Outputs     setOutputs `json:"outputs,omitzero"`
}

// afterApply waits for the VMs that changed, and tells what became of them.
func (a *app) afterApply(ctx context.Context, c *client.Client, p *proposal, wait bool) error {
	done := outcome{Changed: len(p.apply.Operations) + len(p.late.Operations),
		Warnings: p.Warnings, NoteDetails: p.NoteDetails, Outputs: p.Outputs}
	for _, n := range p.Networks {
		a.notef("the network of %s is changing; see: debvisor host-network show %[1]s", clean(n.Node))
	}
	var problems []error
	for _, d := range p.Differences {
		if d.Kind == api.KindHostConfig && (d.Action == spec.Create || d.Action == spec.Update) && !a.structured() {
			a.notef("host_config %s rolls out in the background; see: debvisor host-config status %[1]s --wait", clean(d.Key))
		}
		vm, ok := d.After.(*api.VM)
		if !ok || !wait || d.Action == spec.None {
			continue
		}
		if err := a.awaitAppliedHypervisor(ctx, c, d); err != nil {
			problems = append(problems, err)
		}
		if !vm.On() {
			continue
		}
		row, err := a.waitVM(ctx, c, vm.Tenant, vm.Name, api.InstanceRunning)
		if err != nil {
			problems = append(problems, err)
			continue
		}
		if before, existed := d.Before.(*api.VM); !existed {
			row, err = a.waitProtected(ctx, c, row)
		} else if before.HA != vm.HA {
			row, err = a.waitTurnedOn(ctx, c, row)
		}
		if err != nil {
			problems = append(problems, err)
		}
		done.VMs = append(done.VMs, *row)
		if !a.structured() {
			a.printf("vm %s is running%s%s\n", clean(vm.Name), onNode(row), simulatedNote(row))
		}
	}
	if a.structured() {
		if err := a.emit(done); err != nil {
			return err
		}
	} else if len(problems) == 0 {
		shown := slices.DeleteFunc(slices.Clone(p.Differences), func(d spec.Difference) bool { return d.Action == spec.None })
		a.printf("done: %d changed\n", len(shown)) // as in the plan, which also counts the volumes of deleted VMs
		a.showOutputs(p.Outputs)
	}
	return errors.Join(problems...)
}
