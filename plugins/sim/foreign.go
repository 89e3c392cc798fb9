package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/plugins"
)

// foreignDrawer holds the guests that others made, by ID.
const foreignDrawer = "foreign"

var (
	_ plugins.Foreign = (*Hypervisor)(nil)
	_ plugins.Adopter = (*Hypervisor)(nil)
	_ plugins.Linker  = (*Storage)(nil)
)

// AddForeign puts a guest on the simulated machine at dir that debvisor does not
// manage. Files of its disks are made where they are missing. The machine may
// be open meanwhile, in another process too.
func AddForeign(dir string, d api.ForeignDomain) error {
	if err := plugins.CheckID(d.ID); err != nil {
		return err
	}
	records, err := openDrawer(dir, foreignDrawer)
	if err != nil {
		return err
	}
	for _, disk := range d.Disks {
		if _, err := os.Stat(disk.Path); disk.Path == "" || !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		raw, err := json.Marshal(volumeRecord{Note: volumeNote, ID: d.ID, Format: disk.Format, SizeBytes: api.GiB})
		if err == nil {
			err = os.WriteFile(disk.Path, raw, 0o600)
		}
		if err != nil {
			return fmt.Errorf("create simulated disk: %w", err)
		}
	}
	return records.put(d.ID, d)
}

// AddForeign is AddForeign for this machine.
func (h *Hypervisor) AddForeign(d api.ForeignDomain) error { return AddForeign(h.config.Dir, d) }

// ForeignDomains implements plugins.Foreign.
func (h *Hypervisor) ForeignDomains(ctx context.Context) (api.ForeignDomains, error) {
	if err := h.usable(ctx); err != nil {
		return api.ForeignDomains{}, err
	}
	out, err := h.foreign()
	if err != nil {
		return api.ForeignDomains{}, err
	}
	return plugins.CleanForeign(plugins.SortForeign(out)), nil
}

func (h *Hypervisor) foreign() ([]api.ForeignDomain, error) {
	records, err := openDrawer(h.config.Dir, foreignDrawer)
	if err != nil {
		return nil, err
	}
	ids, err := records.names()
	if err != nil {
		return nil, err
	}
	var out []api.ForeignDomain
	for _, id := range ids {
		var d api.ForeignDomain
		if err := records.load(id, &d); err != nil {
			return nil, err
		}
		out = append(out, d)
	}
	return out, nil
}

// ForeignGuest implements plugins.Adopter.
func (h *Hypervisor) ForeignGuest(ctx context.Context, domain string) (plugins.ForeignGuest, error) {
	var g plugins.ForeignGuest
	if err := h.usable(ctx); err != nil {
		return g, err
	}
	all, err := h.foreign()
	if err != nil {
		return g, err
	}
	for _, d := range all {
		if d.ID == domain || d.Name == domain {
			return describeForeign(d), nil
		}
	}
	if h.find(domain) != nil {
		return g, api.Errorf(api.CodeConflict, "domain %s is already managed by debvisor", domain)
	}
	return g, api.Errorf(api.CodeNotFound, "domain %q does not exist on this node", api.CleanText(domain, api.NameLengthMax)).
		Do("[[run: %s]]", cmdline.New("node domains NODE"))
}

func describeForeign(d api.ForeignDomain) plugins.ForeignGuest {
	g := plugins.ForeignGuest{ID: d.ID, Name: d.Name, Running: d.State == api.InstanceRunning,
		VM:      api.VM{Meta: api.Meta{ID: d.ID}, CPUs: d.CPUs, MemoryBytes: d.MemoryBytes, Graphics: api.GraphicsNone},
		Changes: []string{"cpu: changes from the hypervisor's default to the cluster baseline"}}
	for _, disk := range d.Disks {
		if disk.Path == "" {
			g.Refusals = append(g.Refusals, api.Errorf(api.CodeConflict, "is not a file").At("devices.disk "+disk.Device))
		}
		g.VM.Disks = append(g.VM.Disks, api.Disk{Name: disk.Device})
		g.Files = append(g.Files, plugins.Source{Path: disk.Path, Format: disk.Format})
	}
	for _, nic := range d.NICs {
		g.VM.NICs, g.Bridges = append(g.VM.NICs, api.NIC{MAC: nic.MAC}), append(g.Bridges, nic.Bridge)
	}
	return g
}

// Adopt implements plugins.Adopter. The guest becomes one of ours before it
// stops being another's.
func (h *Hypervisor) Adopt(ctx context.Context, spec plugins.DomainSpec) error {
	if err := h.usable(ctx); err != nil {
		return err
	}
	if err := h.check(spec); err != nil {
		return err
	}
	d := h.acquire(spec.ID, true)
	defer h.release(d)
	records, err := openDrawer(h.config.Dir, foreignDrawer)
	if err != nil {
		return err
	}
	if old := d.record.Load(); old != nil {
		if old.Spec.Gen != spec.Gen {
			return api.Errorf(api.CodeConflict, "the domain has generation %d, not %d", old.Spec.Gen, spec.Gen).On(api.KindVM, spec.Name)
		}
		return records.drop(spec.ID)
	}
	var was api.ForeignDomain
	if err := records.load(spec.ID, &was); errors.Is(err, fs.ErrNotExist) {
		return api.Errorf(api.CodeNotFound, "no such domain").On(api.KindVM, spec.Name)
	} else if err != nil {
		return err
	}
	if err := h.takeName(spec.Name, spec.ID); err != nil {
		return err
	}
	r := &record{Spec: spec, State: was.State, Reason: "adopted", Boot: spec.BootDisk()}
	if r.executing() {
		r.StartedAt, r.AsAdopted = time.Now().UTC(), true
		for _, text := range describeForeign(was).Changes {
			r.Pending = append(r.Pending, text+"; at the next start")
		}
	}
	if err := h.save(d, r, "adopted"); err != nil {
		h.dropName(spec.Name, spec.ID)
		return err
	}
	return records.drop(spec.ID)
}

// LinkableVolume implements plugins.Linker.
func (s *Storage) LinkableVolume(ctx context.Context, pool plugins.PoolSpec, file plugins.Source) (plugins.LinkableVolume, error) {
	v, err := s.linkable(ctx, pool, file)
	return plugins.LinkableVolume{SizeBytes: v.SizeBytes, Inside: strings.HasPrefix(file.Path, pool.Path+"/")}, err
}

// linkable reads the file of a simulated disk.
func (s *Storage) linkable(ctx context.Context, pool plugins.PoolSpec, file plugins.Source) (volumeRecord, error) {
	var v volumeRecord
	root, err := openPool(ctx, pool)
	if err != nil {
		return v, err
	}
	defer func() { _ = root.Close() }()
	if err := plugins.CheckFormat(file.Format); err != nil {
		return v, api.Errorf(api.CodeConflict, "%s has format %q", file.Path, file.Format)
	}
	info, err := os.Lstat(file.Path)
	if err != nil || !info.Mode().IsRegular() {
		return v, api.Errorf(api.CodeConflict, "%s is not a regular file", file.Path)
	}
	raw, err := os.ReadFile(file.Path)
	if err == nil {
		err = json.Unmarshal(raw, &v)
	}
	if err != nil || v.Format != file.Format || v.Source != "" || v.Image != "" {
		return v, api.Errorf(api.CodeConflict, "%s cannot become a volume: it is not a standalone %s disk", file.Path, file.Format)
	}
	return v, nil
}

// LinkVolume implements plugins.Linker. The record of a simulated disk names
// the volume, so what is simulated is the link.
func (s *Storage) LinkVolume(ctx context.Context, pool plugins.PoolSpec, id string, file plugins.Source) (plugins.Stored, error) {
	if err := plugins.CheckID(id); err != nil {
		return plugins.Stored{}, err
	}
	v, err := s.linkable(ctx, pool, file)
	if err != nil {
		return plugins.Stored{}, err
	}
	root, err := openPool(ctx, pool)
	if err != nil {
		return plugins.Stored{}, err
	}
	defer func() { _ = root.Close() }()
	defer s.makes.lock(pool.Path, id)()
	if have, err := findVolume(root, pool, id); err == nil {
		if was, err := readVolume(root, filepath.Base(have.Source.Path)); err != nil || was.Data != v.Data || was.SizeBytes != v.SizeBytes {
			return plugins.Stored{}, api.Errorf(api.CodeConflict, "already exists with a different file").On(api.KindVolume, id)
		}
		return have, nil
	}
	v.ID = id
	if err := putVolume(root, v); err != nil {
		return plugins.Stored{}, err
	}
	return findVolume(root, pool, id)
}
