package health_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

// protectedWorld gives the VM web every protection. Further VMs have none.
func protectedWorld(t *testing.T, furtherVMs int) *world {
	w := newWorld(t)
	for n := range fsm.Nodes.All(w.view()) {
		w.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: n.ID, PrevEpoch: n.Epoch, Nonce: "watchdog", Address: n.Address,
			ClusterVersion: fsm.VersionMax, HostClass: api.HostClassB}))
		w.reportNode(n.Name, func(*fsm.NodeReport) {})
	}
	w.addForward()
	w.addStandby()
	w.editWeb(func(vm *api.VM) {
		vm.HA = api.HALease
		vm.Snapshots = &api.SnapshotSchedule{Every: day, KeepLast: 2}
	})
	w.takeSnapshots(true)
	w.pass(day, day)
	w.standbyRound("")
	asPlanOwner(w)
	w.call("root", http.MethodPatch, "/v1/vms/web", `{"labels":{"tier":"gold"}}`)
	withBackups(w)
	w.addReceiver("pager", map[string]string{"severity": api.SeverityCritical})
	w.pass(10*time.Minute, time.Minute)
	for n := range furtherVMs {
		w.must(fsm.VMs.Put(&api.VM{Meta: owned(fmt.Sprint("vm", n)), CPUs: 1, MemoryBytes: api.MemoryMin, Power: api.PowerOff}))
	}
	return w
}

// edits have the form METHOD PATH BODY. Many undo others, and some are refused in some states.
var edits = []string{
	`PATCH vms/web {"labels":{"tier":"Gold"}}`,
	`PATCH vms/web {"labels":{"tier":"gold","app":"shop"}}`,
	`PATCH vms/web {"labels":{"app":null}}`,
	`PATCH vms/web {"exclude_from_backup":["gold"]}`,
	`PATCH vms/web {"ha":"none"}`,
	`PATCH vms/web {"ha":"lease"}`,
	`PATCH vms/web {"standby":null}`,
	`PATCH vms/web {"snapshots":null}`,
	`PATCH vms/web {"nics":null}`,
	`PATCH vms/web {"nics":[{"network":"inside","link":"down"}]}`,
	`PATCH vms/web {"nics":[{"network":"inside"}]}`,
	`PATCH vms/web {"disks":[{"name":"root","size_bytes":1073741824},{"name":"data","size_bytes":1048576}]}`,
	`PATCH vms/web {"cpus":2}`,
	`PATCH vms/db {"labels":null}`,
	`PATCH vms/db {"disks":[{"name":"root","size_bytes":1048576,"exclude_from_backup":true}]}`,
	`POST vms/db/rename {"to":"orders"}`,
	`DELETE vms/db`,
	`DELETE vms/web`,
	`PATCH backup_policies/gold {"disabled":true}`,
	`PATCH backup_policies/gold {"disabled":false}`,
	`PATCH backup_policies/gold {"vms":{"site":"a"}}`,
	`PATCH backup_policies/gold {"vms":{"site":null}}`,
	`PATCH backup_policies/gold {"copy_to":null}`,
	`PATCH backup_policies/gold {"keep_last":5}`,
	`DELETE backup_policies/gold`,
	`PATCH recovery_plans/shop {"selector":{"app":"shops"}}`,
	`DELETE recovery_plans/shop`,
	`DELETE forwards/ssh`,
	`PATCH alert_routes/pager {"match":{"severity":"warning"}}`,
	`PATCH alert_routes/pager {"match":null}`,
	`PATCH alert_routes/chat {"match":{"tenant":"other"}}`,
	`PATCH alert_routes/pager {"to":["chat"]}`,
	`DELETE alert_routes/pager`,
	`POST alert_rules {"name":"node-down","event":"node_down","disabled":true}`,
	`PATCH config/cluster {"failover_off":"a new switch"}`,
	`PATCH config/cluster {"failover_off":null}`,
	`PATCH config/cluster {"pool_warn_percent":40}`,
}

// planned returns the plan of an edit; nil: it is refused.
func (w *world) planned(key, edit string) *api.Plan {
	words := strings.SplitN(edit+" ", " ", 3)
	path, query, _ := strings.Cut(words[1], "?")
	answer := w.request(key, words[0], "/v1/"+path+"?plan=true&"+query, strings.TrimSpace(words[2]))
	if answer.Code != http.StatusOK {
		w.Logf("%s: %s", edit, answer.Body)
		return nil
	}
	var plan api.Plan
	if err := json.Unmarshal(answer.Body.Bytes(), &plan); err != nil {
		w.Fatal(err)
	}
	return &plan
}

func (w *world) applyEdit(edit string) {
	words := strings.SplitN(edit+" ", " ", 3)
	w.call("root", words[0], "/v1/"+words[1], strings.TrimSpace(words[2]))
}

// observed maps each protection to the risk that its end would be. It reads statuses and settings, and shares no code with plans.
type observed map[string]api.Risk

func (o observed) add(has bool, protection, key string, identity ...any) {
	if has {
		o[protection+fmt.Sprintln(identity...)] = api.Risk{Protection: protection, Key: key}
	}
}

func (w *world) observe() observed {
	o := observed{}
	view := w.view()
	for _, s := range get[api.BackupStatus](w, "/v1/backup_status").VMs {
		key := api.Key(s.Tenant, s.VM)
		id := fsm.VMs.Get(view, key).ID
		for _, policy := range s.Policies {
			o.add(true, api.RiskBackups, key, id, policy)
			o.add(len(s.ExcludedDisks) == 0, api.RiskBackups, key, id, "all disks")
			o.add(fsm.BackupPolicies.Get(view, api.Key(s.Tenant, policy)).CopyTo != "", api.RiskBackups, key, id, "copy")
		}
	}
	for plan := range fsm.RecoveryPlans.All(view) {
		o.add(len(fsm.CoveredVMs(view, plan)) > 0, api.RiskReplication, web)
	}
	if vm := fsm.VMs.Get(view, web); vm != nil {
		o.add(vm.Standby != nil, api.RiskStandby, web)
		o.add(vm.Standby != nil && vm.HA == api.HALease && fsm.FailoverOff(view) == "", api.RiskHA, web)
		o.add(vm.Snapshots != nil, api.RiskSnapshots, web)
	}
	for s := range fsm.Snapshots.All(view) {
		o.add(s.Reason == "", api.RiskSnapshots, web, s.ID)
	}
	for _, c := range w.conditions() {
		o.add(c.Code == api.EventForwardFailed && c.State == api.ConditionOK, api.RiskForward, c.Key())
	}
	for route := range fsm.AlertRoutes.All(view) {
		for _, rule := range fsm.AllAlertRules(view) {
			for _, tenant := range []string{"default", "other"} {
				matches := route.Matches(map[string]string{"severity": rule.Level(), "tenant": tenant})
				o.add(matches && !rule.Disabled, api.RiskAlertRoute, route.To[0], route.To, rule.Name, tenant)
			}
		}
	}
	return o
}

func (w *world) failingByID() map[string]api.Risk {
	all := map[string]api.Risk{}
	for _, c := range w.conditions() {
		if c.State == api.ConditionFailing {
			risk := api.Risk{Condition: c.Code, Key: c.Key()}
			if c.Superseded {
				risk = api.Risk{}
			}
			all[fmt.Sprint(c.Object.ID, c.Code, c.Labels)] = risk
		}
	}
	return all
}

// checkEdit applies an edit, and compares what happens with its plan.
func (w *world) checkEdit(edit string, plan *api.Plan) {
	had := w.observe()
	failed := w.failingByID()
	w.applyEdit(edit)
	has := w.observe()
	ended := map[api.Risk]bool{}
	for id, risk := range had {
		if _, stays := has[id]; !stays {
			ended[risk] = true
		}
	}
	named := map[api.Risk]bool{{}: true}
	for _, r := range plan.Risks {
		protection := api.Risk{Protection: r.Protection, Key: r.Key}
		named[protection] = true
		named[api.Risk{Condition: r.Condition, Key: r.Key}] = true
		if r.Protection != "" && !ended[protection] || !slices.Contains(plan.Notes, api.PlanWarning+r.Text) {
			w.Errorf("%s: the risk %+v is false, or is no warning", edit, r)
		}
	}
	for id, risk := range w.failingByID() {
		if _, known := failed[id]; !known {
			ended[risk] = true
		}
	}
	for risk := range ended {
		if !named[risk] {
			w.Errorf("%s: the plan omits %+v; it has %+v", edit, risk, plan.Risks)
		}
	}
}

func TestAPlanNamesExactlyTheProtectionsThatEnd(t *testing.T) {
	t.Parallel()
	for _, furtherVMs := range []int{0, 260} { // plans in a large cluster compare only a part of it
		w := protectedWorld(t, furtherVMs)
		start := *w.machine
		for seed, first := range edits {
			t.Run(fmt.Sprint(furtherVMs, "/", seed), func(t *testing.T) {
				w.T = t
				*w.machine = start
				w.machine.FSM = start.FSM.Copy()
				random := rand.New(rand.NewPCG(uint64(seed), uint64(furtherVMs)))
				edit := first
				for step := range 6 {
					if plan := w.planned("root", edit); plan != nil {
						t.Logf("%s: %q", edit, plan.Notes)
						w.checkEdit(edit, plan)
					} else if step == 0 {
						t.Fatal("every edit must work in the first state")
					}
					edit = edits[random.IntN(len(edits))]
				}
			})
		}
	}
}

func TestAHarmlessEditOfAnyKindHasNoRisk(t *testing.T) {
	t.Parallel()
	worlds := []*world{protectedWorld(t, 0)}
	done := map[uintptr]bool{0: true}
	for _, p := range promises() {
		if setUp := reflect.ValueOf(p.setUp).Pointer(); !done[setUp] {
			done[setUp] = true
			w := newWorld(t)
			p.setUp(w)
			w.pass(5*time.Minute, time.Minute)
			worlds = append(worlds, w)
		}
	}
	kinds := map[string]bool{}
	for _, w := range worlds {
		for _, kind := range slices.DeleteFunc(slices.Clone(api.Kinds()), func(k api.Kind) bool { return !k.UserEdits }) {
			for key := range w.State().Table(kind.Name).After(w.view(), "") {
				edit := "PATCH " + kind.Plural + "/" + strings.TrimPrefix(key, "default/") + ` {"labels":{"note":"checked"}}`
				if plan := w.planned("root", edit); plan != nil {
					kinds[kind.Name] = true
					if len(plan.Risks) > 0 {
						t.Errorf("%s: %+v", edit, plan.Risks)
					}
				}
			}
		}
	}
	if len(kinds) < 25 {
		t.Errorf("only these kinds were edited: %v", kinds)
	}
}

func protectionsIn(plan *api.Plan) (all []string) {
	for _, r := range plan.Risks {
		if r.Protection != "" {
			all = append(all, r.Protection)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func TestARollbackToOlderLabelsEndsNoProtection(t *testing.T) {
	t.Parallel()
	w := protectedWorld(t, 0)
	snapshot := slices.Collect(fsm.Snapshots.All(w.view()))[0]
	plan := w.planned("root", "POST vms/web/snapshots/"+snapshot.OwnName()+"/revert {}")
	if plan == nil || len(protectionsIn(plan)) > 0 {
		t.Errorf("got %+v", plan)
	}
}

func TestARollbackShowsTheSettingsThatItChanges(t *testing.T) {
	t.Parallel()
	w := protectedWorld(t, 0)
	w.editWeb(func(vm *api.VM) { vm.CDROMs = []api.CDROM{{Name: "installer"}} })
	snapshot := slices.Collect(fsm.Snapshots.All(w.view()))[0]
	plan := w.planned("root", "POST vms/web/snapshots/"+snapshot.OwnName()+"/revert {}")
	removesDrive := func(c api.Change) bool {
		return c.Kind == api.KindVM && strings.Contains(string(c.Before), "installer") && !strings.Contains(string(c.After), "installer")
	}
	if plan == nil || !slices.ContainsFunc(plan.Changes, removesDrive) {
		t.Errorf("got %+v", plan)
	}
}

func TestAMoveToALocalPoolEndsHA(t *testing.T) {
	t.Parallel()
	w := protectedWorld(t, 0)
	w.must(fsm.Pools.Put(&api.Pool{Meta: named("nfs"), Driver: api.PoolDir, Path: "/mnt/nfs", Shared: true}))
	w.startVM(api.VM{Meta: owned("mail"), HA: api.HALease, Disks: []api.Disk{{Name: "root", SizeBytes: api.MiB, Pool: "nfs"}}})
	w.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindVolume, OfID: fsm.Volumes.Get(w.view(), "default/mail-root").ID,
		Node: "node2", Epoch: w.epoch("node2"), State: api.ReplicaReady}))
	plan := w.planned("root", `POST volumes/mail-root/move {"pool":"local"}`)
	if plan == nil || !slices.Equal(protectionsIn(plan), []string{api.RiskHA}) {
		t.Errorf("got %+v", plan)
	}
}

func TestMovingToAnEquallyStrongPolicyIsNoRisk(t *testing.T) {
	t.Parallel()
	w := protectedWorld(t, 0)
	w.must(fsm.BackupPolicies.Put(&api.BackupPolicy{Meta: owned("silver"), VMs: map[string]string{"tier": "silver"}, Store: "vault",
		CopyTo: "offsite", Every: 6 * time.Hour, RTO: time.Hour, Test: &api.BackupTestRule{Every: 6 * time.Hour}}))
	if plan := w.planned("root", `PATCH vms/db {"labels":{"tier":"silver"}}`); len(plan.Risks) > 0 {
		t.Errorf("got %+v", plan.Risks)
	}
}

func TestRisksNameOnlyWhatTheCallerMaySee(t *testing.T) {
	t.Parallel()
	for hidden, edit := range map[string]string{"db": "DELETE backup_policies/gold", "gold": `PATCH vms/db {"labels":null}`} {
		w := protectedWorld(t, 0)
		w.call("root", http.MethodPost, "/v1/roles", `{"name":"limited","inherits":["admin"],`+
			`"rules":[{"effect":"deny","kinds":["vm","backup_policy"],"names":["`+hidden+`"],"verbs":["read"]}]}`)
		w.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: "limited", Hash: httpd.HashSecret(rootSecret), Role: "limited"}))
		plan := w.planned("limited", edit)
		if plan == nil || len(plan.Risks) == 0 || strings.Contains(fmt.Sprint(plan.Risks), hidden) {
			t.Errorf("%s: got %+v", edit, plan)
		}
	}
}

func TestADrainThatMovesAStandbyDoesNotFailIt(t *testing.T) {
	t.Parallel()
	w := protectedWorld(t, 0)
	w.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "drain", Verb: api.TaskDrain, Kind: api.KindNode, Object: "node3"}))
	p := promise{kind: api.KindVM, name: "web", code: api.EventStandbyFailing}
	if c := p.worstOf(get[[]api.Condition](w, "/v1/conditions")); c.State != api.ConditionUnknown || c.Advice.Command != "" {
		t.Errorf("got %+v", c)
	}
}

func TestDeletingADiskEndsItsBackups(t *testing.T) {
	t.Parallel()
	w := protectedWorld(t, 0)
	w.applyEdit(`PATCH vms/db {"disks":[{"name":"root","size_bytes":1048576},{"name":"data","size_bytes":1048576}]}`)
	plan := w.planned("root", `PATCH vms/db {"disks":[{"name":"root","size_bytes":1048576}]}`)
	if plan == nil || !slices.Equal(protectionsIn(plan), []string{api.RiskBackups}) {
		t.Errorf("got %+v", plan)
	}
}

func TestANewVMThatCannotFailOverIsARisk(t *testing.T) {
	t.Parallel()
	plan := newWorld(t).planned("root", `POST vms {"name":"mail","cpus":1,"memory_bytes":134217728,"ha":"lease"}`)
	if plan == nil || len(plan.Risks) != 1 || plan.Risks[0].Condition != api.EventHANotReady {
		t.Errorf("got %+v", plan)
	}
}

func TestAPlanInALargeClusterNamesWhatItDoesToOtherVMs(t *testing.T) {
	t.Parallel()
	w := protectedWorld(t, 260)
	w.startVM(api.VM{Meta: owned("batch")})
	w.must(fsm.SoftwareLicenses.Put(&api.SoftwareLicense{Meta: named("erp"), VMs: map[string]string{"app": "erp"}, Metric: api.PerVM,
		Enforce: api.EnforceReport}))
	w.noRoom = func(view *fsm.View) bool { return fsm.VMs.Get(view, "default/batch").CPUs > 1 }
	for edit, code := range map[string]string{
		`PATCH vms/batch {"cpus":2}`:               api.EventHANotReady,
		`PATCH vms/batch {"labels":{"app":"erp"}}`: api.EventLicenseExceeded,
	} {
		if plan := w.planned("root", edit); plan == nil || len(plan.Risks) != 1 || plan.Risks[0].Condition != code {
			t.Errorf("%s: got %+v, want %s", edit, plan, code)
		}
	}
}
