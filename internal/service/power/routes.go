package power

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// Backend is the daemon's part.
type Backend interface {
	// ShutdownHosts asks every host whether it can power itself off. It returns within a few seconds.
	ShutdownHosts(ctx context.Context, view *fsm.View) []api.ShutdownHost
	// CheckFenceTest asks a host for the obstacles to a watchdog test that only it knows.
	CheckFenceTest(ctx context.Context, node string) error
}

// Service returns the API's part of cluster shutdowns and watchdog tests.
func Service() service.Service {
	return service.Service{Routes: routes(), PlanNotes: planNotes, Advise: advise}
}

type changeInput struct{ service.WriteOptions }

type fenceTestInput struct {
	service.WriteOptions
	Name string `path:"name" doc:"name of the node"`
}

func routes() []service.Route {
	list := authz.Right{Verb: authz.List, Kind: api.KindNode, Scope: authz.ScopeCluster}
	drain := authz.Right{Verb: authz.Drain, Kind: api.KindNode, Scope: authz.ScopeCluster}
	return []service.Route{
		service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/cluster/shutdown", Right: list, Answer: api.ShutdownStatus{},
			Summary: "Show the progress of a cluster shutdown"}, show),
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/cluster/shutdown", Right: drain, Change: true,
			Body: api.ClusterShutdownArgs{}, Answer: api.ShutdownStatus{}, Summary: "Shut down all guests, and then the hosts",
			Description: "Also needs the permissions to stop every VM and, without keep_hosts, to execute host_command."}, shutDown),
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/cluster/resume", Right: drain, Change: true,
			Answer: api.ShutdownStatus{}, Summary: "End a cluster shutdown, and start its VMs again",
			Description: "Also needs the permission to start every VM."}, resume),
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/nodes/{name}/fence-test", Right: drain, Change: true,
			Answer: api.Action{}, Summary: "Let the watchdog of an empty node reset it, and time the reset",
			Description: "Needs a cluster administrator."}, testFence),
	}
}

func show(r service.Request, _ *struct{}) error {
	view := r.ReadAvailable()
	out := status(r, view)
	if out.Shutdown != nil && out.Shutdown.Phase == api.ShutdownHosts { // before that, a dead host would slow down every poll
		addHosts(r, view, &out)
	}
	return r.Answer(out)
}

func shutDown(r service.Request, in *changeInput) error {
	var args api.ClusterShutdownArgs
	if err := r.Decode(&args); err != nil {
		return err
	}
	if err := admit(r, authz.Stop, !args.KeepHosts); err != nil {
		return err
	}
	return r.Change(in.WriteOptions, fsm.ShutDownCluster.Entry(args), func(fsm.Outcome) error { return show(r, nil) })
}

func resume(r service.Request, in *changeInput) error {
	if err := admit(r, authz.Start, false); err != nil {
		return err
	}
	return r.Change(in.WriteOptions, fsm.ResumeCluster.Entry(fsm.ClusterResume{}), func(fsm.Outcome) error { return show(r, nil) })
}

// admit checks what a request does to every node and VM.
func admit(r service.Request, verb authz.Verb, powersOff bool) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	var targets, hosts []service.Target
	for node := range fsm.Nodes.All(view) {
		targets = append(targets, service.Target{Verb: authz.Drain, Kind: api.KindNode, Object: &node.Meta})
		if powersOff {
			hosts = append(hosts, service.Target{Verb: authz.Execute, Kind: api.KindHostCommand, Object: &node.Meta})
		}
	}
	for vm := range fsm.VMs.All(view) {
		targets = append(targets, service.Target{Verb: verb, Kind: api.KindVM, Object: &vm.Meta})
	}
	if err := service.CheckTargets(r, targets...); err != nil {
		return err
	}
	if err := service.CheckTargets(r, hosts...); err != nil {
		return api.AsError(err).Do("[[to stop only the guests, run: %s]]", cmdline.New("cluster shutdown --keep-hosts"))
	}
	return nil
}

func testFence(r service.Request, in *fenceTestInput) error {
	if !r.ClusterAdmin() {
		return api.Errorf(api.CodeForbidden, "only a cluster administrator can test a watchdog, because the test resets the host")
	}
	view, err := r.Read()
	if err != nil {
		return err
	}
	name := fmt.Sprintf("fence-test-%.6x", sha256.Sum256([]byte(cmp.Or(in.IdempotencyKey, rand.Text()))))
	entry := fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: name, Verb: api.TaskFenceTest, Kind: api.KindNode, Object: in.Name})
	if fsm.Tasks.Get(view, name) == nil { // a retry gets the first outcome
		if _, err := r.PlanOf(entry); err != nil {
			return err
		}
		if err := checkReset(r, in.Name); err != nil {
			return err
		}
	}
	return r.Change(in.WriteOptions, entry, func(out fsm.Outcome) error {
		return r.Answer(api.Action{Task: fsm.Tasks.Get(r.ReadAvailable(), out.Key)})
	})
}

// checkReset asks for the obstacles to a watchdog test that the state does not show.
func checkReset(r service.Request, node string) error {
	if backend, hasDaemon := service.Backend[Backend](r); hasDaemon {
		if err := backend.CheckFenceTest(r.Context(), node); err != nil {
			return err
		}
	}
	if obstacle := service.AskCeph(r, node).Obstacle; obstacle != "" {
		return api.Errorf(api.CodeConflict, "cannot be reset while Ceph may need it: %s", obstacle).On(api.KindNode, node).
			Do("retry when Ceph can spare the host; see: ceph status")
	}
	return nil
}
