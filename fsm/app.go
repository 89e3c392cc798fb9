package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Apps has the installations.
var Apps = table[api.App](api.KindApp)

func appService() service {
	return service{
		tables:      []anyTable{Catalogs, CatalogContents, CatalogFailures, imageSources, Apps},
		transitions: []erasable{StoreCatalogIndex, ReportCatalog, SaveApp, RemoveApp, BeginAppUpgrade, AbortAppUpgrade},
		rules:       map[string]any{api.KindCatalog: rule[api.AppCatalog](checkCatalog)},
	}
}

// SaveApp records an installation. It is the last operation of the apply that writes its objects, and fills in their IDs.
// The values of AppObject.Disks arrive as the names of the VM's disks.
var SaveApp = transition("app.save", Apps, saveApp).forUsers().from(3)

func saveApp(tx *Tx, app api.App) (*api.App, *api.Error) {
	key := keyOf(&app.Meta)
	if err := app.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindApp, key)
	}
	if err := wantTenant(tx, app.Tenant); err != nil {
		return nil, err
	}
	if !Apps.base.isAt(tx, key, app.Modified) {
		return nil, Apps.base.conflict(key, Apps.base.revision(tx, key), app.Modified)
	}
	if err := CheckInstallable(tx, app.Tenant, app.Catalog, app.App, app.Version, tx.Time); err != nil {
		return nil, err
	}
	app.ID = tx.NewID(api.KindApp, key)
	if before := Apps.Get(tx, key); before != nil {
		app.ID = before.ID
	} else if len(slices.Collect(Apps.Prefix(tx, app.Tenant+"/"))) >= api.AppsMax {
		return nil, api.Errorf(api.CodeLimit, "tenant %s has too many apps", app.Tenant).Allow("at most %d", api.AppsMax)
	}
	for i := range app.Objects {
		if err := identify(tx, app.Tenant, &app.Objects[i]); err != nil {
			return nil, err
		}
	}
	app.Upgrade = nil
	app.Error = ""
	return Apps.put(tx, app), nil
}

func identify(tx *Tx, tenant string, o *api.AppObject) *api.Error {
	if o.ID == "" {
		table := tx.b.registry.byKind[o.Kind]
		if table == nil || table.Object(tx, api.Key(tenant, o.Name)) == nil {
			return missing("objects", o.Kind, o.Name)
		}
		o.ID = table.Object(tx, api.Key(tenant, o.Name)).Head().ID
	}
	vm := first(VMs.By(tx, "id_of", o.ID))
	if o.Kind != api.KindVM || vm == nil {
		return nil
	}
	for declared, name := range o.Disks {
		for _, d := range vm.Disks {
			if v := Volumes.Get(tx, api.Key(tenant, d.Volume)); d.Name == name && v != nil {
				o.Disks[declared] = lineage(v)
			}
		}
	}
	return nil
}

// RemoveApp deletes the record of an installation.
var RemoveApp = effect("app.remove", func(tx *Tx, in Deletion) *api.Error {
	_, err := Apps.base.applyDelete(tx, in)
	return err
}).forUsers().from(3)

// AppUpgradeStep is the body of app.begin_upgrade and app.abort_upgrade.
type AppUpgradeStep struct {
	Tenant   string          `json:"tenant"`
	Name     string          `json:"name"`
	Modified uint64          `json:"modified"`
	Upgrade  *api.AppUpgrade `json:"upgrade,omitzero"`
	Error    string          `json:"error,omitzero"`
}

func (in AppUpgradeStep) app(tx *Tx) (api.App, *api.Error) {
	key := api.Key(in.Tenant, in.Name)
	app := Apps.Get(tx, key)
	if app == nil || app.Modified != in.Modified {
		return api.App{}, Apps.base.conflict(key, Apps.base.revision(tx, key), in.Modified)
	}
	return *app, nil
}

// BeginAppUpgrade shuts down the VMs whose root disks an upgrade replaces. Without an upgrade it writes nothing, and lets the
// rest of a plan assume that they have stopped.
var BeginAppUpgrade = effect("app.begin_upgrade", func(tx *Tx, in AppUpgradeStep) *api.Error {
	app, err := in.app(tx)
	if err != nil {
		return err
	}
	if in.Upgrade == nil {
		tx.assumeStopped = tx.planning
		return nil
	}
	if app.Upgrade != nil {
		return api.Errorf(api.CodeConflict, "is already being upgraded").On(api.KindApp, keyOf(&app.Meta)).Do("wait until the upgrade has ended")
	}
	app.Upgrade = in.Upgrade
	app.Upgrade.Deadline = tx.Time.Add(api.AppUpgradeTimeout)
	app.Error = ""
	powerAppVMs(tx, &app, api.PowerOff)
	Apps.put(tx, app)
	return nil
}).forUsers().from(3)

// AbortAppUpgrade starts the VMs again with their old disks.
var AbortAppUpgrade = effect("app.abort_upgrade", func(tx *Tx, in AppUpgradeStep) *api.Error {
	app, err := in.app(tx)
	if err != nil || app.Upgrade == nil {
		return err
	}
	powerAppVMs(tx, &app, api.PowerOn)
	app.Upgrade = nil
	app.Error = api.CleanText(in.Error, api.TextLengthMax)
	Apps.put(tx, app)
	return nil
}).from(3)

func powerAppVMs(tx *Tx, app *api.App, power string) {
	for _, id := range app.Upgrade.Stopped {
		if vm := first(VMs.By(tx, "id_of", id)); vm != nil && vm.Tenant == app.Tenant {
			// Only a start can be refused. The upgrade must end anyway, and its condition reports the failure.
			_, _ = powerVM(tx, VMPower{Tenant: vm.Tenant, Name: vm.Name, Power: power})
		}
	}
}
