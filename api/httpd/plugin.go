package httpd

import (
	"errors"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

func (s *Server) registerPlugins() error {
	right := func(v authz.Verb) authz.Right {
		return authz.Right{Verb: v, Kind: api.KindPlugin, Scope: authz.ScopeCluster}
	}
	return errors.Join(
		handle(s, route{method: http.MethodPost, path: "/v1/plugins/{name}/reload", right: right(authz.Update), change: true,
			answer: api.Plugin{}, summary: "Stop a plugin on its nodes, and verify its file again"},
			func(x *exchange, in *namedInput) error {
				return x.change(in.Plan, fsm.ReloadPlugin.Entry(fsm.PluginName{Name: in.Name}), func(out fsm.Outcome) error {
					return x.stored(http.StatusOK, s.resources[api.KindPlugin], in.Name, out)
				})
			}),
		handle(s, route{method: http.MethodPost, path: "/v1/plugins/{name}/test", right: right(authz.Update), change: true,
			body: api.PluginTestArgs{}, bytes: VerbBytesMax, answer: api.Action{}, summary: "Start a plugin on a node, and run its check"},
			(*exchange).testPlugin),
		handle(s, route{method: http.MethodGet, path: "/v1/nodes/{name}/plugins", right: right(authz.List), answer: api.PluginFiles{},
			summary: "List the files in a node's plugin directory, with their checksums"},
			func(x *exchange, in *nodeInput) error {
				if s.cfg.PluginFiles == nil {
					return api.Errorf(api.CodeNotFound, "this node cannot list plugin files")
				}
				return x.answerOfNode(in.Name, func() (any, error) { return s.cfg.PluginFiles(x.ctx(), in.Name) })
			}))
}

func (x *exchange) testPlugin(in *namedInput) error {
	var args api.PluginTestArgs
	if err := x.decodeOptional(&args); err != nil {
		return err
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	p, refusal := fsm.EnabledPlugin(view, in.Name)
	if refusal != nil {
		return refusal
	}
	if n := fsm.Nodes.Get(view, args.Node); !p.RunsOn(n) || n.Lease != api.NodeLive {
		return api.Invalid("node", "%q is not a reachable node of this plugin", bounded(args.Node)).
			Do("[[see: %s]]", cmdline.New("plugin show %s", p.Name))
	}
	return x.submitTask(in.Plan, api.TaskPluginTest, api.KindPlugin, in.Name, args)
}
