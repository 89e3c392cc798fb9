package runbook

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/fsm"
)

// confidentialFields can hold credentials, which must not be copied into a proposal.
var confidentialFields = []string{"cloud_init", "ovf_properties"}

// attribute is a field that set and increase can name.
type attribute struct {
	name  string
	path  []string
	parse func(text string) (json.RawMessage, error)
}

func lookupAttribute(kind, name string) (attribute, error) {
	if disk := api.DiskOfAttribute(name); disk != "" && kind == api.KindVM {
		size, err := lookupAttribute(api.KindVolume, "size")
		return attribute{name, []string{disksField, disk, "size_bytes"}, size.parse}, err
	}
	var known []string
	for _, setting := range spec.Settings(kind) {
		path := jsonPath(spec.Fields(kind), setting.Path)
		if !api.StepsEdit(kind) || setting.Block || setting.Syntax() == "" || slices.Contains(confidentialFields, path[0]) {
			continue
		}
		known = append(known, setting.Path)
		if setting.Path != name {
			continue
		}
		return attribute{name, path, func(text string) (json.RawMessage, error) {
			o, err := setting.Edit(kind, spec.NewObject(kind), []string{text}, false)
			return valueAt(o, path), err
		}}, nil
	}
	refusal := api.Errorf(api.CodeInvalid, "a step cannot change %q of a %s", name, kind)
	if nearest := api.Nearest(name, known); nearest != "" {
		return attribute{}, refusal.Do("did you mean %s?", nearest)
	}
	return attribute{}, refusal.Allow("attributes as in HCL; for a VM e.g. cpus, memory or disk.NAME.size")
}

func jsonPath(fields []spec.Field, attribute string) (path []string) {
	for name := range strings.SplitSeq(attribute, ".") {
		field := fields[slices.IndexFunc(fields, func(f spec.Field) bool { return f.HCL == name })]
		path = append(path, field.JSON)
		fields = field.Fields
	}
	return path
}

func (a attribute) value(text string) (json.RawMessage, error) {
	value, err := a.parse(text)
	if err != nil {
		return nil, api.Errorf(api.CodeInvalid, "%s = %q: %v", a.name, text, err)
	}
	field := a.path[len(a.path)-1]
	isSize := field == "size_bytes" || strings.HasPrefix(field, "memory") && strings.HasSuffix(field, "_bytes")
	if n, _ := strconv.ParseInt(string(value), 10, 64); isSize && n > 0 && n < api.MiB {
		return nil, api.Errorf(api.CodeInvalid, "%s = %q is only %d bytes", a.name, text, n).Allow("a size with a unit, e.g. 512MiB")
	}
	return value, nil
}

func (a attribute) amount(text string) (int64, error) {
	value, err := a.value(text)
	if err != nil {
		return 0, err
	}
	n, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil || n <= 0 {
		return 0, api.Errorf(api.CodeInvalid, "%s = %q is not a positive whole number, size or duration", a.name, text)
	}
	return n, nil
}

// assignment is one parsed entry of set or increase.
type assignment struct {
	attribute
	to       json.RawMessage // of set
	by, upTo int64           // of increase
}

func assignments(kind string, step api.RunbookStep) (all []assignment, err error) {
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(step.Set)), slices.Sorted(maps.Keys(step.Increase))) {
		a := assignment{upTo: math.MaxInt64}
		if a.attribute, err = lookupAttribute(kind, name); err != nil {
			return nil, err
		}
		if text, isSet := step.Set[name]; isSet {
			a.to, err = a.value(text)
		} else {
			a.by, err = a.amount(step.Increase[name])
		}
		if limit, limited := step.UpTo[name]; limited && err == nil {
			a.upTo, err = a.amount(limit)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	return all, nil
}

// assign returns the object after a step with set or increase.
func assign(view *fsm.View, kind string, o api.Object, step api.RunbookStep) (api.Object, error) {
	all, err := assignments(kind, step)
	if err != nil {
		return nil, err
	}
	var atLimit []string
	for _, a := range all {
		current, err := a.current(view, o)
		switch {
		case err != nil:
			return nil, err
		case a.by == 0:
		case current <= 0:
			return nil, api.Errorf(api.CodeConflict, "%s is not set, so it cannot be increased", a.name)
		case current >= a.upTo:
			atLimit = append(atLimit, a.name+" has reached its up_to of "+step.UpTo[a.name])
			continue
		default:
			a.to = encode(current + min(a.by, a.upTo-current))
		}
		if o, err = withValue(kind, o, a.path, a.to); err != nil {
			return nil, err
		}
	}
	if len(atLimit) == len(all) { // the later steps, such as a restart, would be pointless
		return nil, api.Errorf(api.CodeLimit, "%s", strings.Join(atLimit, ", "))
	}
	return o, nil
}

// current is the attribute's number; 0 if it has none. A disk has the size of its volume.
func (a attribute) current(view *fsm.View, o api.Object) (int64, error) {
	n, _ := strconv.ParseInt(string(valueAt(o, a.path)), 10, 64)
	vm, isVM := o.(*api.VM)
	if !isVM || a.path[0] != disksField {
		return n, nil
	}
	for _, disk := range vm.Disks {
		volume := fsm.Volumes.Get(view, api.Key(vm.Tenant, disk.Volume))
		if disk.Name == a.path[1] && volume != nil && volume.OwnerVM == vm.ID {
			return DiskSize(view, vm.Tenant, disk), nil
		}
	}
	return 0, api.Errorf(api.CodeInvalid, "has no disk %q with a volume of its own", a.path[1]).On(api.KindVM, keyOf(o))
}

// DiskSize also knows the size of a disk that took it from its image; 0 until a node has created that disk.
func DiskSize(view *fsm.View, tenant string, disk api.Disk) int64 {
	volume := fsm.Volumes.Get(view, api.Key(tenant, disk.Volume))
	if volume == nil {
		return disk.SizeBytes
	}
	size := volume.SizeBytes
	if size == 0 {
		for replica := range fsm.Replicas.By(view, "of_id", volume.ID) {
			size = max(size, replica.SizeBytes)
		}
	}
	return max(size, disk.SizeBytes)
}
