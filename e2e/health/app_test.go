package health_test

import (
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

var publisherKey = "RWQ" + strings.Repeat("A", 53)

func putCatalog(withdrawn ...string) func(*world) {
	return func(w *world) {
		catalog := api.AppCatalog{Meta: named("corp"), Keys: []string{publisherKey}, Withdrawn: withdrawn}
		if have := fsm.Catalogs.Get(w.view(), "corp"); have != nil {
			catalog.Modified = have.Modified
		}
		w.must(fsm.Catalogs.Put(&catalog))
	}
}

func publish(valid time.Duration, withdrawn ...api.CatalogWithdrawal) func(*world) {
	return func(w *world) {
		index := api.CatalogIndex{Format: api.CatalogFormat, Name: "corp", Serial: w.view().Index(), Expires: w.now.Add(valid),
			Apps: []api.CatalogApp{{Name: "wiki", Version: "1.0", HCL: "# wiki"}}, Withdrawn: withdrawn}
		w.do(fsm.StoreCatalogIndex.Entry(fsm.VerifiedIndex{Name: "corp", Index: index, Key: publisherKey, SHA256: w.view().Chain().String()}))
	}
}

func saveApp(objects ...api.AppObject) func(*world) {
	return func(w *world) {
		app := api.App{Meta: api.Meta{Tenant: api.DefaultTenant, Name: "docs"}, Catalog: "corp", App: "wiki", Version: "1.0", Objects: objects}
		if have := fsm.Apps.Get(w.view(), "default/docs"); have != nil {
			app.Modified = have.Modified
		}
		w.do(fsm.SaveApp.Entry(app))
	}
}

func abortUpgrade(w *world) {
	for _, command := range []fsm.Command[fsm.AppUpgradeStep]{fsm.BeginAppUpgrade, fsm.AbortAppUpgrade} {
		app := fsm.Apps.Get(w.view(), "default/docs")
		w.do(command.Entry(fsm.AppUpgradeStep{Tenant: app.Tenant, Name: app.Name, Modified: app.Modified, Upgrade: &api.AppUpgrade{},
			Error: "the upgrade was aborted"}))
	}
}

func appPromises() []promise {
	const month = 30 * 24 * time.Hour
	install := func(w *world) {
		putCatalog()(w)
		publish(month)(w)
		saveApp()(w)
	}
	failUpdate := func(w *world) { w.do(fsm.ReportCatalog.Entry(fsm.CatalogOutcome{Name: "corp", Error: "HTTP 404"})) }
	return []promise{
		{kind: api.KindCatalog, name: "corp", code: api.EventCatalogFailing, setUp: install, faults: []fault{
			{"its index expires", publish(time.Minute), publish(month)},
			{"its update fails", failUpdate, publish(month)},
		}},
		{kind: api.KindApp, name: "docs", code: api.EventAppWithdrawn, setUp: install, faults: []fault{
			{"the publisher withdraws it", publish(month, api.CatalogWithdrawal{Name: "wiki", Version: "1.0"}), publish(month)},
			{"an admin withdraws it", putCatalog("wiki@1.0"), putCatalog()},
		}},
		{kind: api.KindApp, name: "docs", code: api.EventAppFailing, setUp: install, faults: []fault{
			{"its volume is gone", saveApp(api.AppObject{Kind: api.KindVolume, Name: "data", ID: "gone"}), saveApp()},
			{"its upgrade is aborted", abortUpgrade, saveApp()},
		}},
	}
}
