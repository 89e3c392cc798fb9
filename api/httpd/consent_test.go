package httpd_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

// needsConsent checks that a request loses data by its plan, is refused without a change, and succeeds with the header.
func (s *server) needsConsent(t *testing.T, status int, method, path, body string, headers ...string) {
	t.Helper()
	var plan api.Plan
	if s.want(200, method, path+"&plan=true", body, headers...).into(t, &plan); !slices.ContainsFunc(plan.NoteDetails, plannote.IsLoss) {
		t.Errorf("the plan of %s %s has no loss: %v", method, path, plan.Notes)
	}
	before := s.f.Index()
	var refusal api.Error
	s.want(409, method, path, body, headers...).into(t, &refusal)
	if !refusal.RefusesDataLoss() || len(refusal.Details) == 0 || s.f.Index() != before {
		t.Errorf("%s %s: %v, at index %d after %d", method, path, &refusal, s.f.Index(), before)
	}
	s.want(status, method, path, body, append(headers, api.HeaderAcceptDataLoss, "true")...)
}

// withData creates a VM in the tenant shop whose disks root and data exist on its node.
func (s *server) withData(name string) {
	s.want(201, "PUT", "/v1/vms/"+name+"?tenant=shop",
		with(`"disks":[{"name":"root","size_bytes":1073741824},{"name":"data","size_bytes":1073741824}]`))
	s.place("shop/" + name)
	for _, disk := range []string{"-root", "-data"} {
		s.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: fsm.Volumes.Get(s.f.Read(), "shop/"+name+disk).ID,
			Node: "node1", Epoch: 1, Pool: "local", State: api.ReplicaReady, SizeBytes: api.GiB}))
	}
	s.want(200, "PATCH", "/v1/vms/"+name+"?tenant=shop", `{"power":"off"}`)
}

func TestADiskThatTheTrashDoesNotKeepNeedsConsentUnlessItIsNamed(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	for _, name := range []string{"kept", "patched", "applied", "deleted"} {
		s.withData(name)
	}
	const onlyRoot = `"disks":[{"name":"root","size_bytes":1073741824}]`
	s.want(200, "PATCH", "/v1/vms/kept?tenant=shop", "{"+onlyRoot+"}")
	s.want(200, "PATCH", "/v1/config/cluster", `{"trash_retention_ns":0}`)
	s.needsConsent(t, 200, "PATCH", "/v1/vms/patched?tenant=shop", "{"+onlyRoot+"}")
	revision := fsm.VMs.Get(s.f.Read(), "shop/applied").Modified
	put := with(fmt.Sprintf(`"tenant":"shop","name":"applied","modified":%d,%s`, revision, onlyRoot))
	s.needsConsent(t, 200, "POST", "/v1/apply?", `{"operations":[{"op":"vm.put","body":`+put+`}]}`)
	s.want(204, "DELETE", "/v1/vms/deleted?tenant=shop", "", "If-Match", "*")
	s.want(204, "DELETE", "/v1/volumes/db-data?tenant=shop", "", "If-Match", "*")
}

func TestPurgingWhatARequestDoesNotNameNeedsConsent(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	item := func(vm, kind, of string) string {
		s.withData(vm)
		s.want(204, "DELETE", "/v1/vms/"+vm+"?tenant=shop", "", "If-Match", "*")
		return "/v1/trash/" + api.TrashName(kind, of, s.f.Index()) + "?tenant=shop"
	}
	s.want(204, "DELETE", item("whole", api.KindVM, "whole"), "")
	s.needsConsent(t, 204, "DELETE", item("part", api.KindVolume, "part-data"), "")
	for _, path := range []string{"volumes/db-data", "volumes/db-root", "images/base"} {
		s.want(204, "DELETE", "/v1/"+path+"?tenant=shop", "", "If-Match", "*")
	}
	s.needsConsent(t, 204, "DELETE", "/v1/tenants/shop?", "", "If-Match", "*")
}

func TestJobsAndRunbooksGiveTheirConsentWhenTheyAreSaved(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	const job = "/v1/jobs/reset?tenant=shop"
	s.needsConsent(t, 201, "PUT", job, `{"action":{"verb":"snapshot.delete","vms":{"env":"test"},"args":{"name":"old"}}}`)
	s.want(200, "PATCH", job, `{"description":"the same action"}`)
	s.needsConsent(t, 200, "PATCH", job, `{"action":{"vms":{"env":"prod"}}}`)
	s.needsConsent(t, 201, "PUT", "/v1/runbooks/back?", `{"match":{"rule":"memory-high"},"steps":[{"name":"back","verb":"revert"}]}`)
	s.want(200, "PATCH", "/v1/runbooks/back", `{"description":"the same step"}`)
}

func TestAFormerValueIsAsProtectedAsItsSecret(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	store := func(env string) {
		s.do(fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: "shop", Name: "token", Labels: map[string]string{"env": env}, SizeBytes: 1,
			Ciphertext: []byte(env), DataKey: []byte("d"), KeyID: "k1"}))
	}
	store("prod")
	to := `{"to":` + u(s.f.Index()) + `}`
	store("test")
	s.want(201, "PUT", "/v1/roles/no-prod",
		`{"inherits":["operator"],"rules":[{"effect":"deny","verbs":["reveal"],"kinds":["secret"],"labels":{"env":"prod"}}]}`)
	const revert = "/v1/revert/secret/token?tenant=shop"
	s.as("denied", `"role":"no-prod","tenants":["shop"]`)(403, "POST", revert, to)
	s.as("viewer", `"role":"viewer"`)(403, "POST", revert, to)
	s.want(200, "POST", revert, to)
	if got := fsm.SealedSecrets.Get(s.f.Read(), "shop/token"); string(got.Ciphertext) != "prod" || got.Version != 3 {
		t.Errorf("after the revert: %+v", got)
	}
	s.want(204, "POST", "/v1/tenants/shop/erase", "")
	if left := slices.Collect(fsm.FormerValues(s.f.Read())); len(left) > 0 {
		t.Errorf("%d former values outlive their tenant", len(left))
	}
}

func TestOnlyAnAdminBringsBackAFormerCredential(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	store := fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: "default", Name: "bmc", SizeBytes: 1, Ciphertext: []byte("c"),
		DataKey: []byte("d"), KeyID: "k1"})
	s.do(store)
	to := `{"to":` + u(s.f.Index()) + `}`
	s.want(201, "PUT", "/v1/boards/node1", `{"driver":"ipmi","address":"192.0.2.1","user":"root","secret":"bmc"}`)
	s.do(store)
	s.want(204, "DELETE", "/v1/boards/node1", "", "If-Match", "*")
	s.as("tenant-admin", `"role":"admin","tenants":["default"]`)(403, "POST", "/v1/revert/secret/bmc", to)
	s.want(200, "POST", "/v1/revert/secret/bmc", to)
}

func TestFrequentRotationsDoNotPushOutTheFormerValueOfAnotherSecret(t *testing.T) {
	t.Parallel()
	s := newDisks(t)
	store := func(name string) *api.Secret {
		s.do(fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: "shop", Name: name, SizeBytes: 1, Ciphertext: []byte("c"), DataKey: []byte("d"),
			KeyID: "k1"}))
		return fsm.Secrets.Get(s.f.Read(), "shop/"+name)
	}
	precious := fsm.FormerValueKey(store("key"))
	store("key")
	for range api.FormerValuesMax + 2 {
		store("token")
	}
	view := s.f.Read()
	if n := len(slices.Collect(fsm.FormerValues(view))); n != api.FormerValuesMax || fsm.SealedSecrets.Get(view, precious) == nil {
		t.Errorf("%d former values; that of the other secret: %v", n, fsm.SealedSecrets.Get(view, precious))
	}
}
