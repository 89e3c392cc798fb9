package terraform

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
)

const replaceOnImageChange = "replace_on_image_change"

// rollsOutImage reports whether a VM has asked to be replaced, and one of its disks names another image.
func rollsOutImage(prior, config values) bool {
	if !same(config.get(replaceOnImageChange), cty.True) {
		return false
	}
	images := map[string]string{}
	for _, element := range elementsOf(prior.get("disk")) {
		disk := valuesOf(element)
		images[disk.text("name")] = disk.text("image")
	}
	for _, element := range elementsOf(config.get("disk")) {
		disk := valuesOf(element)
		if was := images[disk.text("name")]; was != "" && disk.text("image") != "" && disk.text("image") != was {
			return true
		}
	}
	return false
}

// changesOrigin reports whether a refused field says what an existing disk was created from.
func changesOrigin(field string, config values, stored api.Object) bool {
	vm, ok := stored.(*api.VM)
	if !ok {
		return false
	}
	for i, element := range elementsOf(config.get("disk")) {
		_, attribute, _ := strings.Cut(field, fmt.Sprintf("disks[%d].", i))
		if slices.Contains([]string{"image", "source", "snapshot"}, attribute) {
			return slices.ContainsFunc(vm.Disks, func(d api.Disk) bool { return d.Name == valuesOf(element).text("name") })
		}
	}
	return false
}

// checkNewDisks plans the disks of a VM's successor under another name, so that a mistyped image does not cost the VM.
func (r *request) checkNewDisks(ctx context.Context, config values) error {
	var disks []cty.Value
	for _, element := range elementsOf(config.get("disk")) {
		if disk := valuesOf(element); disk.text("image") != "" && disk.known() {
			maps.DeleteFunc(disk, func(name string, _ cty.Value) bool {
				return !slices.Contains([]string{"name", "image", "pool", "size"}, name)
			})
			disks = append(disks, cty.ObjectVal(disk))
		}
	}
	trial := values{"name": cty.StringVal("new-" + strings.ToLower(rand.Text()[:6])), "disk": cty.TupleVal(disks)}
	trial["tenant"] = config.get("tenant")
	trial["labels"] = config.get("labels")
	trial["cpus"] = cty.NumberIntVal(1)
	trial["memory"] = cty.NumberIntVal(api.MemoryMin)
	operations, err := r.operations(ctx, trial, nil)
	if err != nil {
		return err
	}
	_, complete, err := r.dryRun(ctx, r.cluster.planned.neededBy(&plannedChange{config: trial}), operations)
	if complete && api.CodeOf(err) == api.CodeInvalid {
		return api.AsError(err).On(api.KindVM, r.key(config))
	}
	return nil
}
