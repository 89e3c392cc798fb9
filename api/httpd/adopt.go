package httpd

import (
	"cmp"
	"encoding/json"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

func (s *Server) registerAdoption() error {
	return handle(s, route{method: http.MethodPost, path: "/v1/nodes/{name}/adopt", right: authz.Right{Verb: authz.Update, Kind: api.KindNode, Scope: authz.ScopeCluster},
		change: true, body: api.AdoptArgs{}, bytes: VerbBytesMax, answer: api.Action{}, summary: "Adopt an existing libvirt domain in place",
		about: "Its disks become volumes without being copied, and a running domain keeps running. If it cannot be adopted, nothing " +
			"is changed and the error lists every reason."}, (*exchange).adopt)
}

func (x *exchange) adopt(in *namedInput) error {
	var args api.AdoptArgs
	if err := x.decode(&args); err != nil {
		return err
	}
	args.Node, args.Tenant = in.Name, cmp.Or(args.Tenant, api.DefaultTenant)
	if err := args.Validate(); err != nil {
		return err
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	if t := fsm.Tasks.Get(view, x.derivedName("task")); t != nil && !in.Plan {
		return x.answer(http.StatusOK, api.Action{Task: filterTask(x, t)}) // the request is repeated: the domain may be adopted by now
	}
	node := fsm.Nodes.Get(view, in.Name)
	if node == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindNode, in.Name)
	}
	if x.s.cfg.Adoption == nil {
		return api.Errorf(api.CodeUnavailable, "this node cannot query other nodes").On(api.KindNode, in.Name)
	}
	if err := x.allowedAs(authz.Create, api.KindVM, args.Tenant, args.Name, unreadDraft()); err != nil {
		return err
	}
	found, err := x.s.cfg.Adoption(x.ctx(), args)
	if err != nil {
		return err
	}
	for _, made := range []struct {
		kind   string
		labels map[string]string
	}{{api.KindVM, found.VM.Labels}, {api.KindVolume, nil}} {
		if err := x.allowedAs(authz.Create, made.kind, args.Tenant, found.VM.Name, &draft{makes: true, labels: made.labels}); err != nil {
			return err
		}
	}
	args.Name = found.VM.Name
	entries, err := x.adoption(node, args, found)
	if err != nil {
		return err
	}
	if in.Plan {
		return x.planNoted(plannote.About(plannote.Infos("adoption", found.Changes), api.KindVM, api.Key(args.Tenant, args.Name)), entries...)
	}
	now := x.stamped(entries)
	if _, _, err := x.s.cfg.Cluster.State().Plan(now); err != nil {
		return err // what the cluster refuses is told now, not when the node has done its part
	}
	return x.submitTask(false, api.TaskAdopt, api.KindNode, in.Name, args)
}

// adoption is the entries that an adoption comes down to.
func (x *exchange) adoption(node *api.Node, args api.AdoptArgs, found api.Adoption) ([]fsm.Entry, error) {
	raw, err := json.Marshal(args)
	if err != nil {
		return nil, err
	}
	task := x.derivedName("task")
	return []fsm.Entry{
		fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: task, Verb: api.TaskAdopt, Kind: api.KindNode, Object: node.Name, Args: raw}),
		fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: task, Node: node.Name, Epoch: node.Epoch}),
		fsm.AdoptVM.Entry(fsm.VMAdopt{Task: task, Node: node.Name, Epoch: node.Epoch, Attempt: 1, VM: found.VM, Volumes: found.Volumes}),
	}, nil
}
