package fsm_test

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// provider is a cluster of version 7 with the tenant acme and its key.
type provider struct {
	*cluster
	epoch uint64
}

func newProvider(t *testing.T, acme api.Tenant) provider {
	t.Helper()
	h := provider{cluster: newCluster(t)}
	h.epoch = h.upgradable()
	h.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.Version7}))
	acme.Name = "acme"
	mustPut(h.cluster, fsm.Tenants.Put, acme)
	h.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: "kim", Hash: fmt.Sprintf("%064d", 2), Role: api.RoleDeveloper, Tenants: []string{"acme"}}))
	return h
}

func byCustomer(e fsm.Entry, err error) fsm.Entry {
	if err != nil {
		panic(err)
	}
	e.By = fsm.KeyPrincipal("kim")
	return e
}

func customerVM(name string, diskBytes int64) *api.VM {
	return &api.VM{Tenant: "acme", Name: name, CPUs: 1, MemoryBytes: 128 * api.MiB, Disks: []api.Disk{{Name: "root", SizeBytes: diskBytes}}}
}

// withData places a VM, and reports that its disk holds so much.
func (h provider) withData(name string, used int64) {
	vm := fsm.VMs.Get(h.f.Read(), "acme/"+name)
	assignment := fsm.Assignment{VM: vm.ID, Node: "node1", Epoch: h.epoch}
	if i := fsm.Instances.Get(h.f.Read(), vm.ID); i != nil {
		assignment.Gen = i.Gen
	}
	h.do(fsm.AssignInstance.Entry(assignment))
	v := fsm.Volumes.Get(h.f.Read(), "acme/"+vm.Disks[0].Volume)
	h.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: v.ID, Node: "node1", Epoch: h.epoch, Pool: v.Pool,
		State: api.ReplicaReady, SizeBytes: v.SizeBytes, UsedBytes: used}))
}

func (h provider) refuses(field string, e fsm.Entry) {
	h.tb.Helper()
	if out := h.propose(e); out.Err == nil || out.Err.Code != api.CodeLimit || out.Err.Field != field {
		h.tb.Errorf("%s: got %v, want the limit %q", e.Op, out.Err, field)
	}
}

func TestSnapshotsCountWithTheDataThatTheyHold(t *testing.T) {
	t.Parallel()
	h := newProvider(t, api.Tenant{Quota: &api.Quota{DiskBytes: upTo(10 * api.GiB)}})
	h.do(byCustomer(fsm.VMs.Put(customerVM("web", 4*api.GiB))))
	h.withData("web", 3*api.GiB)
	snapshot := func(name string) fsm.Entry {
		return byCustomer(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: name, Verb: api.TaskSnapshot, Kind: api.KindVM, Object: "acme/web",
			Args: []byte(`{"name":"` + name + `"}`)}), nil)
	}
	h.do(snapshot("one"))
	h.do(snapshot("two"))
	h.refuses("quota.disk_bytes", snapshot("three"))
	if total, _ := fsm.SpaceUsageOf(h.f.Read(), "acme"); total != (api.SpaceUsage{VolumeBytes: 4 * api.GiB, SnapshotBytes: 6 * api.GiB}) {
		t.Errorf("the tenant uses %+v", total)
	}
}

func TestATenantWithoutAQuotaGetsHalfOfTheSystemDisk(t *testing.T) {
	t.Parallel()
	h := newProvider(t, api.Tenant{})
	h.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: "node1", Epoch: h.epoch, Capacity: api.Capacity{CPUs: 8, MemoryBytes: 8 * api.GiB},
		Pools: []api.PoolStatus{{Pool: fsm.DefaultPool, TotalBytes: 100 * api.GiB, FreeBytes: 90 * api.GiB}}}))
	h.do(byCustomer(fsm.VMs.Put(customerVM("one", 30*api.GiB))))
	h.refuses("quota.pools", byCustomer(fsm.VMs.Put(customerVM("two", 30*api.GiB))))
	mustPut(h.cluster, fsm.VMs.Put, *customerVM("two", 30*api.GiB)) // the provider may
	if room, _ := fsm.ImageRoom(h.f.Read(), &api.Image{Tenant: "acme", Name: "more"}); room != 0 {
		t.Errorf("an image has %d bytes of room", room)
	}
}

func TestATenantCannotExhaustTheLimitsThatAllShare(t *testing.T) {
	t.Parallel()
	h := newProvider(t, api.Tenant{})
	network := func(n int) fsm.Entry {
		return byCustomer(fsm.Networks.Put(&api.Network{Tenant: "acme", Name: fmt.Sprint("n", n), Driver: api.NetworkIsolated}))
	}
	for n := range api.TenantObjectsMax(api.KindNetwork) {
		h.do(network(n))
	}
	h.refuses("", network(1000))
	widen := func(n int) fsm.Entry {
		wide := *fsm.Networks.Get(h.f.Read(), fmt.Sprint("acme/n", n))
		wide.Subnets = []string{fmt.Sprintf("10.%d.0.0/16", n)}
		return byCustomer(fsm.Networks.Put(&wide))
	}
	for n := range api.TenantSubnetAddressesMax >> 16 {
		h.do(widen(n))
	}
	h.refuses("", widen(99))

	h.do(byCustomer(fsm.VMs.Put(customerVM("web", api.GiB))))
	mustPut(h.cluster, fsm.VMs.Put, vm("other"))
	restart := func(n int, key string) fsm.Entry {
		return fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: fmt.Sprint("t", n), Verb: api.TaskRestart, Kind: api.KindVM, Object: key})
	}
	for n := range api.TenantTasksMax {
		h.do(byCustomer(restart(n, "acme/web"), nil))
	}
	h.refuses("", byCustomer(restart(api.TenantTasksMax, "acme/web"), nil))
	h.do(restart(api.TenantTasksMax, "default/other"))
}

func TestTheChecksOfATenantReadNoRowsOfOthers(t *testing.T) {
	t.Parallel()
	scanned := func(tenants int) map[string]int {
		limits := api.Tenant{Quota: &api.Quota{DiskBytes: upTo(api.TiB), Pools: []api.PoolQuota{{Name: fsm.DefaultPool, DiskBytes: api.TiB}}},
			Pools: []string{fsm.DefaultPool}, Ceiling: &api.RateCeiling{WriteIOPSMax: 100}}
		h := newProvider(t, limits)
		for n := range tenants {
			limits.Name = fmt.Sprint("other", n)
			mustPut(h.cluster, fsm.Tenants.Put, limits)
			neighbor := customerVM("web", api.GiB)
			neighbor.Tenant = limits.Name
			mustPut(h.cluster, fsm.VMs.Put, *neighbor)
		}
		e := byCustomer(fsm.VMs.Put(customerVM("web", api.GiB)))
		e.Time = h.now
		rows, _ := fsm.CountRows(h.f, e)
		h.do(e)
		return rows
	}
	if few, many := scanned(20), scanned(2000); !maps.Equal(few, many) {
		t.Errorf("with 20 tenants it reads %v, and with 2,000 %v", few, many)
	}
}

func TestWhatTheClusterWouldStartWaitsForItsTenantToResume(t *testing.T) {
	t.Parallel()
	h := newProvider(t, api.Tenant{})
	mustPut(h.cluster, fsm.Tenants.Put, api.Tenant{Name: "team"})
	for name, power := range map[string]string{"on": api.PowerOn, "off": api.PowerOff} {
		vm := customerVM(name, api.GiB)
		vm.Tenant, vm.Power = "team", power
		mustPut(h.cluster, fsm.VMs.Put, *vm)
	}
	on := func(name string) bool { return fsm.VMs.Get(h.f.Read(), "team/"+name).On() }
	h.do(fsm.SuspendTenant.Entry(fsm.TenantSuspension{Name: "acme"}))
	team := *fsm.Tenants.Get(h.f.Read(), "team")
	team.Parent = "acme"
	mustPut(h.cluster, fsm.Tenants.Put, team)
	if on("on") || !fsm.ForcedOff(h.f.Read(), fsm.VMs.Get(h.f.Read(), "team/on")) {
		t.Error("a VM stays on below a suspended tenant")
	}
	acme := *fsm.Tenants.Get(h.f.Read(), "acme")
	acme.Suspension = nil
	mustPut(h.cluster, fsm.Tenants.Put, acme)
	if out := h.propose(fsm.ResumeTenant.Entry(fsm.Named{Name: "team"})); out.Err == nil || !fsm.Suspended(h.f.Read(), "team") {
		t.Error("an edit or a child has ended the suspension")
	}
	h.now = h.now.Add(90 * 24 * time.Hour)
	h.do(fsm.ResumeTenant.Entry(fsm.Named{Name: "acme"}))
	if !on("on") || on("off") {
		t.Errorf("after the resumption, on is %t and off is %t", on("on"), on("off"))
	}
}

func TestImagesAreMeteredForTheirTenant(t *testing.T) {
	t.Parallel()
	h := newProvider(t, api.Tenant{})
	mustPut(h.cluster, fsm.PriceBooks.Put, api.PriceBook{Name: "list", Currency: "EUR", Rates: []api.PriceRate{{ImageGiBMonth: "0.50"}}})
	acme := *fsm.Tenants.Get(h.f.Read(), "acme")
	acme.PriceBook = "list"
	mustPut(h.cluster, fsm.Tenants.Put, acme)
	mustPut(h.cluster, fsm.Images.Put, api.Image{Tenant: "acme", Name: "iso", Format: api.FormatRaw, SHA256: fmt.Sprintf("%064d", 3),
		SizeBytes: 4 * api.GiB})
	meter := fsm.Meters.Get(h.f.Read(), fsm.MeterName(api.KindTenant, acme.ID))
	if meter == nil || meter.Now.ImageBytes != 4*api.GiB || meter.Now.PriceBook != "list" {
		t.Fatalf("the tenant's meter is %+v", meter)
	}
	if cost := api.FormatAmount(fsm.MonthlyCost(h.f.Read(), "acme", h.now, true)); cost != "2.00" {
		t.Errorf("a month costs %s", cost)
	}
}

func TestALimitFromBeforeTheUpgradeIsACeiling(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	h.upgradable()
	mustPut(h, fsm.Tenants.Put, api.Tenant{Name: "acme"})
	h.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: "kim", Hash: fmt.Sprintf("%064d", 2), Role: api.RoleDeveloper, Tenants: []string{"acme"}}))
	web := customerVM("web", api.GiB)
	web.Disks[0].WriteIOPSMax = 20
	mustPut(h, fsm.VMs.Put, *web)
	h.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.Version7}))

	lifted := fsm.VMs.Get(h.f.Read(), "acme/web").WithRateLimits(func(api.RateLimit) int64 { return 0 })
	if out := h.propose(byCustomer(fsm.VMs.Put(lifted))); out.Err == nil || out.Err.Code != api.CodeForbidden {
		t.Errorf("the customer lifts the limit, and gets %v", out.Err)
	}
	mustPut(h, fsm.VMs.Put, *lifted)
}
