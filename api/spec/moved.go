package spec

import (
	"errors"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// Move is a moved block: a VM, or a disk of it, has a new name.
type Move struct {
	Tenant       string
	VM, ToVM     string
	Disk, ToDisk string // empty: the block is about the VM
	At           Position
}

// Renaming is the rename of one VM that moved blocks ask for.
type Renaming struct {
	VM *api.VM // as it is
	api.RenameArgs
}

// moves reads the moved blocks, after all objects.
func (p *parser) moves() (out []Move) {
	for _, b := range p.moved {
		if m, ok := p.move(b); ok {
			out = append(out, m)
		}
	}
	for i := range out {
		m := &out[i]
		vm, disk := finalName(out, m.ToVM, m.ToDisk)
		var tenants []string
		for _, o := range p.objects {
			if declared, ok := o.Value.(*api.VM); ok && declared.Name == vm && hasDisk(declared, disk) {
				tenants = append(tenants, declared.Tenant)
			}
		}
		switch from, _ := finalName(out, m.VM, ""); {
		case m.Tenant == "" && len(tenants) > 1:
			p.problems.add(m.At, api.Invalid("", "moved: vm %q is declared in several tenants", vm).Do("add tenant = \"NAME\" to the block"))
		case len(tenants) == 0 || m.Tenant != "" && !slices.Contains(tenants, m.Tenant):
			p.problems.add(m.At, api.Invalid("", "moved: %s is not declared", address(m.ToVM, m.ToDisk)).Do("give its block the new name"))
		case m.Disk != "" && from != vm:
			p.problems.add(m.At, api.Invalid("", "moved: a disk cannot move to another VM").Do("to rename the VM too, add a moved block for it"))
		case m.Tenant == "":
			m.Tenant = tenants[0]
		}
	}
	return out
}

func hasDisk(vm *api.VM, name string) bool {
	return name == "" || slices.ContainsFunc(vm.Disks, func(d api.Disk) bool { return d.Name == name })
}

// finalName follows the blocks that rename the result of another block again.
func finalName(moves []Move, vm, disk string) (string, string) {
	for _, m := range moves {
		if m.VM == vm && m.Disk == "" {
			vm = m.ToVM
		} else if (m.VM == vm || m.ToVM == vm) && m.Disk == disk && disk != "" {
			disk = m.ToDisk
		}
	}
	return vm, disk
}

func address(vm, disk string) string {
	if disk == "" {
		return "vm." + clean(vm)
	}
	return "vm." + clean(vm) + ".disk." + clean(disk)
}

func (p *parser) move(b *hclsyntax.Block) (m Move, ok bool) {
	m.At, ok = position(b.DefRange()), true
	for _, a := range ordered(b.Body.Attributes) {
		var err error
		switch a.Name {
		case "from":
			m.VM, m.Disk, err = p.address(a.Expr)
		case "to":
			m.ToVM, m.ToDisk, err = p.address(a.Expr)
		case "tenant":
			if v, known := p.scope.eval(a.Expr, nil); known {
				m.Tenant, err = decodeText(v)
			}
		default:
			err = errors.New("is unknown; a moved block has from, to and tenant")
		}
		if err != nil {
			_ = p.problems.addf(a.Expr.Range(), "%s %v", a.Name, err)
			ok = false
		}
	}
	switch {
	case !ok:
	case m.VM == "" || m.ToVM == "" || len(b.Labels)+len(b.Body.Blocks) > 0:
		_ = p.problems.addf(b.TypeRange, "a moved block has no name, and needs from and to, e.g. from = vm.web")
	case (m.Disk == "") != (m.ToDisk == "") || m.Disk == m.ToDisk && (m.VM == m.ToVM || m.Disk != ""):
		_ = p.problems.addf(b.TypeRange, "from and to must be two different VM names, or two different disk names")
	default:
		return m, true
	}
	return m, false
}

// address reads vm.NAME, vm.NAME["KEY"] or vm.NAME.disk.NAME. As a string, it may have slashes instead of dots.
func (p *parser) address(e hclsyntax.Expression) (vm, disk string, err error) {
	var parts []string
	if steps, diags := hcl.AbsTraversalForExpr(e); !diags.HasErrors() && steps.RootName() == api.KindVM {
		parts = []string{api.KindVM}
		for _, step := range steps[1:] {
			switch step := step.(type) {
			case hcl.TraverseAttr:
				parts = append(parts, step.Name)
			case hcl.TraverseIndex:
				if bytesOf(step.Key) <= api.NameLengthMax {
					key, _ := decodeText(step.Key)
					parts[len(parts)-1] += "-" + key
				} else {
					parts[0] = ""
				}
			}
		}
	} else if v, ok := p.scope.eval(e, nil); ok {
		text, _ := decodeText(v)
		parts = strings.Split(strings.ReplaceAll(text, "/", "."), ".")
	}
	if len(parts) == 4 && parts[2] == "disk" && api.CheckName("", parts[3]) == nil {
		parts, disk = parts[:2], parts[3]
	}
	if len(parts) != 2 || parts[0] != api.KindVM || api.CheckName("", parts[1]) != nil {
		return "", "", errors.New("must be vm.NAME or vm.NAME.disk.NAME")
	}
	return parts[1], disk, nil
}

// Renamings lists the renames that the set's moved blocks still ask for, in the order in which they can be applied.
// A block whose old name does not exist does nothing. current is as in Diff.
func (s *Set) Renamings(current func(kind, key string) api.Object) ([]*Renaming, error) {
	r := renamer{set: s, current: current, byKey: map[string]*renaming{}}
	for _, disks := range []bool{false, true} {
		for _, m := range s.Moves {
			if (m.Disk != "") != disks {
				continue
			}
			if !r.apply(m) {
				var p problems
				p.add(m.At, api.Errorf(api.CodeInvalid, "moved: both %s and %s exist", address(m.VM, m.Disk), address(m.ToVM, m.ToDisk)).
					Do("remove the moved block, or delete the one that you do not need"))
				return nil, p.err()
			}
		}
	}
	var out []*Renaming
	for _, n := range r.order {
		one := &Renaming{VM: n.was}
		if n.now.Name != n.was.Name {
			one.To = n.now.Name
		}
		for i, d := range n.was.Disks {
			if to := n.now.Disks[i].Name; to != d.Name {
				if one.Disks == nil {
					one.Disks = map[string]string{}
				}
				one.Disks[d.Name] = to
			}
		}
		if one.To != "" || one.Disks != nil {
			out = append(out, one)
		}
	}
	return out, nil
}

// renaming is a VM before and after the moved blocks so far.
type renaming struct{ was, now *api.VM }

type renamer struct {
	set     *Set
	current func(kind, key string) api.Object
	byKey   map[string]*renaming // by the key that it has now; nil: no VM has it
	order   []*renaming
}

func (r *renamer) find(key string) *renaming {
	if _, known := r.byKey[key]; !known {
		if vm, ok := r.current(api.KindVM, key).(*api.VM); ok {
			r.byKey[key] = &renaming{was: vm, now: copyOf(vm).(*api.VM)}
		}
	}
	return r.byKey[key]
}

func (r *renamer) declares(key, disk string) bool {
	return slices.ContainsFunc(r.set.Objects, func(o Object) bool {
		return o.Kind == api.KindVM && o.Key == key && hasDisk(o.Value.(*api.VM), disk)
	})
}

// apply reports false if both names exist, and the files no longer declare the old one.
func (r *renamer) apply(m Move) bool {
	from, to := api.Key(m.Tenant, m.VM), api.Key(m.Tenant, m.ToVM)
	if m.Disk != "" {
		final, _ := finalName(r.set.Moves, m.ToVM, "")
		from = api.Key(m.Tenant, final)
	}
	n := r.find(from)
	switch {
	case n == nil || !hasDisk(n.now, m.Disk):
		return true
	case m.Disk == "" && r.find(to) != nil || m.Disk != "" && hasDisk(n.now, m.ToDisk):
		return r.declares(from, m.Disk)
	case m.Disk == "":
		n.now.Name, r.byKey[from], r.byKey[to] = m.ToVM, nil, n
	default:
		n.now.Disks[slices.IndexFunc(n.now.Disks, func(d api.Disk) bool { return d.Name == m.Disk })].Name = m.ToDisk
	}
	if !slices.Contains(r.order, n) {
		r.order = append(r.order, n)
	}
	return true
}
