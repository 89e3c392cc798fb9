package appcatalog

import (
	"slices"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

// confine holds for admins too, who could otherwise be made to hand their data to a publisher.
func confine(set *spec.Set, in Installation) error {
	if len(set.Objects) == 0 || len(set.Objects) > api.AppObjectsMax {
		return api.Errorf(api.CodeInvalid, "the app declares %d objects", len(set.Objects)).Allow("1 to %d", api.AppObjectsMax)
	}
	for _, o := range set.Objects {
		if problem := in.problemOf(set, o.Value); problem != "" {
			return api.Errorf(api.CodeInvalid, "%s: %s %s: an app %s", o.At, o.Kind, o.Value.Head().Name, problem)
		}
	}
	return nil
}

func (in Installation) problemOf(set *spec.Set, o api.Object) string {
	if o.Head().Tenant != in.Tenant {
		return "cannot create objects in another tenant"
	}
	if _, managed := o.Head().Labels[api.ManagedLabel]; managed {
		return "cannot set the label " + api.ManagedLabel + ", because apply --prune would then delete its objects"
	}
	switch o := o.(type) {
	case *api.Network:
		if !o.Local() || o.Bridge != "" {
			return "can create only private networks, with the driver nat or isolated"
		}
		if len(o.HostPorts) > 0 {
			return "cannot open ports of the nodes"
		}
	case *api.Image:
		if o.Shared {
			return "cannot share an image with other tenants"
		}
		if _, literal := api.ParseDigest(o.SourceChecksum()); !literal || o.Checksum != "" && o.SHA256 != "" {
			return "must give each image one hash, in either sha256 or checksum"
		}
	case *api.Volume:
		return in.volumeProblem(set, o.Source)
	case *api.VM:
		return in.vmProblem(set, o)
	}
	return ""
}

func (in Installation) vmProblem(set *spec.Set, vm *api.VM) string {
	for _, ref := range vm.SecretRefs() {
		if written := api.WrittenSecret(ref.Secret); !in.Passes(written) && !in.Passes(ref.Secret) {
			return "can use secret " + written + " only if the user passes it as a variable"
		}
	}
	for _, pool := range vm.Devices {
		if !in.Passes(pool) {
			return "can use device pool " + pool + " only if the user passes it as a variable"
		}
	}
	for _, d := range vm.Disks {
		if problem := in.volumeProblem(set, d.Volume, d.Source); problem != "" {
			return problem
		}
	}
	return ""
}

func (in Installation) volumeProblem(set *spec.Set, names ...string) string {
	for _, name := range names {
		declared := slices.ContainsFunc(set.Objects, func(o spec.Object) bool { return o.Kind == api.KindVolume && o.Value.Head().Name == name })
		if name != "" && !declared && !in.Passes(name) {
			return "can use volume " + name + " only if it declares it, or the user passes it as a variable"
		}
	}
	return ""
}

// Passes reports whether the user has given a name as a value, or within a list or map. An app's own defaults do not count.
func (in Installation) Passes(name string) bool {
	for variable, value := range in.Variables {
		value = strings.TrimSpace(value)
		collection := strings.HasPrefix(value, "[") || strings.HasPrefix(value, "{")
		if variable != NameVariable && (value == name || collection && strings.Contains(value, strconv.Quote(name))) {
			return true
		}
	}
	return false
}
