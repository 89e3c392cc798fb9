package httpd_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestTheTrashRenamesAndClonesBypassNoRule(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	s.want(201, "PUT", "/v1/roles/no-db",
		`{"inherits":["developer"],"rules":[{"effect":"deny","verbs":["*"],"kinds":["vm","volume"],"names":["db*"]}]}`)
	denied, developer := s.as("denied", `"role":"no-db","tenants":["shop"]`), s.as("dev", `"role":"developer","tenants":["shop"]`)
	other, viewer := s.as("other", `"role":"developer","tenants":["default"]`), s.as("viewer", `"role":"viewer"`)
	const shop = "?tenant=shop"
	s.want(201, "PUT", "/v1/vms/db"+shop, with(`"disks":[{"name":"d","size_bytes":1073741824}],"cloud_init":{"hostname":"hidden"}`))
	s.want(201, "PUT", "/v1/vms/app"+shop, with(`"power":"off","disks":[{"name":"d","volume":"db-data"}]`))

	denied(404, "POST", "/v1/vms/db/rename"+shop, `{"to":"mine"}`)
	denied(404, "POST", "/v1/apply", `{"operations":[{"op":"vm.rename","body":{"tenant":"shop","name":"db","to":"mine"}}]}`)
	denied(404, "POST", "/v1/vms/app/rename"+shop, `{"to":"db2"}`)
	denied(404, "POST", "/v1/vms/app/clone"+shop, `{"name":"mine"}`)
	viewer(403, "POST", "/v1/vms/app/clone"+shop, `{"name":"mine"}`)

	s.want(204, "DELETE", "/v1/vms/db"+shop, "", "If-Match", "*")
	item := "/v1/trash/" + api.TrashName(api.KindVM, "db", s.f.Index())
	if got := viewer(200, "GET", item+shop, ""); strings.Contains(string(got.body), "hidden") {
		t.Errorf("the trash shows cloud-init: %s", got.body)
	}
	denied(404, "POST", item+"/restore"+shop, `{"name":"mine"}`)
	denied(404, "DELETE", item+shop, "")
	other(404, "POST", item+"/restore"+shop, `{}`)
	viewer(403, "DELETE", item+shop, "")
	developer(200, "POST", item+"/restore"+shop, `{}`)

	s.want(201, "PUT", "/v1/vms/mine"+shop, with(`"disks":[{"name":"d","size_bytes":1073741824}]`))
	to := `{"to":` + u(s.f.Index()) + `}`
	developer(200, "POST", "/v1/vms/mine/rename"+shop, `{"to":"db3"}`)
	developer(204, "DELETE", "/v1/vms/db3"+shop, "", "If-Match", "*")
	denied(404, "POST", "/v1/revert/vm/mine"+shop, to) // it has changed hands since

	s.want(204, "DELETE", "/v1/vms/app"+shop, "", "If-Match", "*")
	denied(404, "POST", "/v1/trash/"+api.TrashName(api.KindVM, "app", s.f.Index())+"/restore"+shop, `{}`) // it would attach db-data
}

func TestARevertTakesDisksOutOfTheTrash(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	ci := s.as("ci", `"role":"ci","tenants":["shop"]`)
	const path = "/v1/vms/ci-a?tenant=shop"
	disk := func(name string) string {
		return with(`"disks":[{"name":"root","size_bytes":1073741824},{"name":"` + name + `","size_bytes":1073741824}]`)
	}
	volume := func() *api.Volume { return fsm.Volumes.Get(s.f.Read(), "shop/ci-a-data") }
	ci(201, "PUT", path, disk("data"))
	to := `{"to":` + u(s.f.Index()) + `}`
	s.place("shop/ci-a")
	accept := func() []string { return []string{"If-Match", s.tagOf(path), api.HeaderAcceptDataLoss, "true"} } // the guest runs
	id := volume().ID
	for _, made := range []string{id, fsm.Volumes.Get(s.f.Read(), "shop/ci-a-root").ID} {
		s.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: made, Node: "node1", Epoch: 1, Pool: "local",
			State: api.ReplicaReady}))
	}
	for what, lose := range map[string]func(){
		"relabelled": func() { ci(200, "PUT", path, disk("db"), accept()...) },
		"replaced": func() {
			ci(200, "PUT", path, disk("db"), accept()...)
			ci(200, "PUT", path, disk("data"), accept()...)
		},
		"renamed": func() { ci(200, "POST", "/v1/vms/ci-a/rename?tenant=shop", `{"disks":{"data":"db"}}`) },
		"deleted": func() { ci(204, "DELETE", path, "", "If-Match", "*") },
	} {
		lose()
		var done api.Applied
		ci(200, "POST", "/v1/revert/vm/ci-a?tenant=shop", to, api.HeaderAcceptDataLoss, "true").into(t, &done)
		if v := volume(); v == nil || v.ID != id || v.OwnerVM == "" || len(done.Lost) > 0 {
			t.Fatalf("%s: got %+v, and lost %q", what, v, done.Lost)
		}
	}
	ci(404, "DELETE", path+"&purge=true", "", "If-Match", "*") // it has no permission for the trash
	to, id = `{"to":`+u(s.f.Index())+`}`, fsm.Volumes.Get(s.f.Read(), "shop/db-data").ID
	s.want(204, "DELETE", "/v1/volumes/db-data?tenant=shop", "", "If-Match", "*")
	s.want(200, "POST", "/v1/revert/volume/db-data?tenant=shop", to)
	if v := fsm.Volumes.Get(s.f.Read(), "shop/db-data"); v.ID != id {
		t.Errorf("got another volume: %+v", v)
	}
}
