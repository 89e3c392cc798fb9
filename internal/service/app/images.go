package app

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// An image belongs to no installation. Apps share it by its hash, and disks in the trash still need it after a removal.

// imageFields points to the names of the images that an object uses.
func imageFields(o api.Object) (names []*string) {
	switch o := o.(type) {
	case *api.Volume:
		names = append(names, &o.Image)
	case *api.VM:
		for i := range o.Disks {
			names = append(names, &o.Disks[i].Image)
		}
		for i := range o.CDROMs {
			names = append(names, &o.CDROMs[i].Image)
		}
		if o.Boot != nil {
			names = append(names, &o.Boot.Kernel, &o.Boot.Initrd)
		}
	}
	return names
}

// resolveImages replaces the app's names of its images with the tenant's, in both versions.
func (p *planner) resolveImages(set *spec.Set) (err error) {
	// An image of the installed version that has no name left is not needed again.
	_, _ = p.rename(slices.Collect(maps.Values(p.former)))
	var objects []api.Object
	for _, o := range set.Objects {
		objects = append(objects, o.Value)
	}
	p.declared, err = p.rename(objects)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(set.Objects, func(o spec.Object) bool { return o.Kind != api.KindImage }) {
		for _, name := range slices.Sorted(maps.Keys(p.declared)) {
			p.need(name)
		}
	}
	return nil
}

func (p *planner) rename(objects []api.Object) (map[string]*api.Image, error) {
	images := map[string]*api.Image{}
	renamed := map[string]string{}
	for _, o := range objects {
		image, ok := o.(*api.Image)
		if !ok {
			continue
		}
		name, err := p.imageName(image)
		if err != nil {
			return nil, err
		}
		renamed[image.Name] = name
		image.Meta = api.Meta{Tenant: p.tenant, Name: name}
		images[name] = image
	}
	for _, o := range objects {
		for _, name := range imageFields(o) {
			*name = cmp.Or(renamed[*name], *name)
		}
	}
	return images, nil
}

// imageName prefers a stored image with the same content. A new one never gets the name of a built-in image, because other
// VMs of the tenant would then be created from it.
func (p *planner) imageName(wanted *api.Image) (string, error) {
	matches := func(have *api.Image) bool {
		return have != nil && slices.Contains(fsm.VerifiedChecksums(p.view, have), wanted.SourceChecksum()) &&
			(wanted.Format == "" || have.Format == "" || wanted.Format == have.Format) &&
			(have.Shared || p.caller.Decide(authz.Read, api.KindImage, &have.Meta).Allowed)
	}
	usable := []*api.Image{fsm.ImageFor(p.view, p.tenant, wanted.Name)}
	usable = slices.AppendSeq(usable, fsm.Images.Prefix(p.view, p.tenant+"/"))
	usable = slices.AppendSeq(usable, fsm.SharedImages(p.view, p.tenant))
	for _, have := range usable {
		if matches(have) && stored(p.view, have) {
			return have.Name, nil
		}
	}
	digest, _ := api.ParseDigest(wanted.SourceChecksum())
	unique := fmt.Sprintf("%.50s-%.8s", wanted.Name, digest.Hex)
	for _, name := range []string{wanted.Name, unique} {
		have := fsm.ImageFor(p.view, p.tenant, name)
		_, builtin := catalog.Find(name)
		if have == nil && !builtin || matches(have) && have.URL == wanted.URL {
			return name, nil
		}
	}
	return "", api.Errorf(api.CodeConflict, "image %s exists with another content or address than the app declares", unique).
		Do("delete it[[: %s]]", cmdline.New("image delete %s", unique))
}

func stored(view *fsm.View, image *api.Image) bool {
	for replica := range fsm.Replicas.By(view, "of_id", image.ID) {
		if replica.State == api.ReplicaReady {
			return true
		}
	}
	return false
}

// need notes that the change uses an image.
func (p *planner) need(name string) {
	if name == "" || slices.ContainsFunc(p.images, func(i api.AppImage) bool { return i.Name == name }) {
		return
	}
	if _, builtin := catalog.Find(name); !builtin && p.declared[name] == nil && !installationOf(&p.next).Passes(name) {
		p.warn("the app uses your image %s, and does not declare its hash", name)
	}
	state := api.AppImage{Tenant: p.tenant, Name: name, State: api.AppImageMissing, Score: api.UnknownScore("it has not been imported")}
	have := fsm.ImageFor(p.view, p.tenant, name)
	if image := cmp.Or(have, p.declared[name]); image != nil {
		state.Tenant = image.Tenant
		state.Signed = fsm.ImageSigned(p.view, p.tenant, image, p.now)
	}
	for task := range fsm.Tasks.By(p.view, "object", api.KindImage+"/"+api.Key(state.Tenant, name)) {
		if task.Verb == api.TaskFetch && !task.Ended() && !task.Cancel {
			state.State = api.AppImageDownloading
			state.Task = task.Name
		}
	}
	if have != nil && stored(p.view, have) {
		state.State = api.AppImageReady
		state.Score = fsm.VulnVerdictOf(p.view, api.KindImage, have.ID, p.now).VulnScore
	}
	p.images = append(p.images, state)
}

// createImages puts the missing images of the app before the other differences.
func (p *planner) createImages() {
	var missing []spec.Object
	for _, image := range p.images {
		if declared := p.declared[image.Name]; declared != nil && fsm.ImageFor(p.view, p.tenant, image.Name) == nil {
			missing = append(missing, spec.Object{Kind: api.KindImage, Key: api.Key(p.tenant, image.Name), Value: declared})
		}
	}
	p.differences = append(spec.Diff(missing, func(string, string) api.Object { return nil }), p.differences...)
}

// awaited refuses an upgrade without its images, so that no VM is down during a download.
func (p *planner) awaited() *api.Error {
	for _, image := range p.images {
		if image.State != api.AppImageReady && p.request.Action == api.AppActionUpgrade {
			return api.Errorf(api.CodeConflict, "image %s must be imported before the upgrade", image.Name)
		}
	}
	return nil
}

// source returns the definition from which a missing image can be downloaded.
func (p *planner) source(name string) (*api.Image, error) {
	image := cmp.Or(fsm.ImageFor(p.view, p.tenant, name), p.declared[name])
	if _, builtin := catalog.Find(name); image == nil && builtin {
		var mirrored catalog.Catalog
		if err := p.caller.Send(service.Call{Method: http.MethodGet, Path: "/v1/image-catalog", Tenant: p.tenant}, &mirrored); err != nil {
			return nil, err
		}
		for _, entry := range mirrored.Items {
			if entry.Name == name {
				image = entry.Image(p.tenant)
			}
		}
	}
	if image == nil || image.URL == "" {
		return nil, api.Errorf(api.CodeConflict, "the app needs image %s, which has no url", name).
			Do("upload it[[: %s]]", cmdline.New("image create %s --file FILE", name).In(p.tenant))
	}
	return image, nil
}

// importImages uses the routes of images, which check the caller's permissions.
func importImages(r service.Request, in *namedInput) error {
	p, err := newPlanner(r, "")
	if err != nil {
		return err
	}
	if err := p.plan(in.Name); err != nil {
		return err
	}
	var done api.Applied
	for _, needed := range p.images {
		if needed.State != api.AppImageMissing {
			continue
		}
		image, err := p.source(needed.Name)
		if err != nil {
			return err
		}
		call := service.Call{Method: http.MethodPost, Path: "/v1/images", Tenant: image.Tenant, Body: image}
		if image.Modified != 0 {
			call.Path += "/" + image.Name + "/fetch"
			call.Body = nil
		}
		if err := r.Send(call, nil); err != nil {
			return err
		}
		done.Changed++
	}
	done.Index = r.ReadAvailable().Index()
	return r.Answer(done)
}
