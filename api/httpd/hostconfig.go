package httpd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/hostconfig"
)

type hostDiffInput struct {
	Name string `path:"name" maxLength:"63" doc:"name of the host configuration"`
	From uint64 `query:"from" doc:"older version; default: the one before to"`
	To   uint64 `query:"to" doc:"newer version; default: the latest"`
}

func (s *Server) registerHostConfigs() error {
	right := func(v authz.Verb) authz.Right {
		return authz.Right{Verb: v, Kind: api.KindHostConfig, Scope: authz.ScopeCluster}
	}
	steer := func(command fsm.Command[fsm.HostRolloutChange], body any, changesHosts bool, summary string) error {
		_, verb, _ := strings.Cut(command.Op(), ".")
		r := route{method: http.MethodPost, path: "/v1/host_configs/{name}/" + verb, right: right(authz.Update), change: true,
			body: body, bytes: VerbBytesMax, answer: api.HostRollout{}, summary: summary}
		if changesHosts {
			r.about = "Also needs the permissions to execute host_command, and to reveal the secrets of the configuration."
		}
		return handle(s, r, func(x *exchange, in *namedInput) error { return x.steerRollout(in, command, changesHosts) })
	}
	return errors.Join(
		steer(fsm.PromoteHostConfig, nil, true, "Resume a paused rollout, or roll out the latest version again"),
		steer(fsm.RollBackHostConfig, api.HostRollbackArgs{}, true, "Undo a running rollout, or roll out an earlier version"),
		steer(fsm.PauseHostConfig, nil, false, "Pause a rollout after its current batch"),
		steer(fsm.ScanHostConfig, nil, false, "Ask the nodes to check a host configuration for drift"),
		handle(s, route{method: http.MethodGet, path: "/v1/host_configs/{name}/diff", right: right(authz.Read), answer: api.HostDiff{},
			summary: "Compare two versions of a host configuration"}, (*exchange).diffHostConfig))
}

func (x *exchange) steerRollout(in *namedInput, command fsm.Command[fsm.HostRolloutChange], changesHosts bool) error {
	var body api.HostRollbackArgs
	if x.route.body != nil {
		if err := x.decodeOptional(&body); err != nil {
			return err
		}
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	if changesHosts {
		own := x.decision
		if err := x.mayUse(x.s.resources[api.KindHostConfig], orEmpty(fsm.HostConfigs.JSON(view, in.Name))); err != nil {
			return err
		}
		x.decision = own
	}
	return x.change(in.Plan, command.Entry(fsm.HostRolloutChange{Config: in.Name, To: body.To}), func(out fsm.Outcome) error {
		return x.stored(http.StatusOK, x.s.resources[api.KindHostRollout], in.Name, out)
	})
}

func (x *exchange) diffHostConfig(in *hostDiffInput) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	rollout := fsm.HostRollouts.Get(view, in.Name)
	if rollout == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindHostConfig, in.Name)
	}
	out := api.HostDiff{To: cmp.Or(in.To, rollout.Latest)}
	out.From = cmp.Or(in.From, out.To-1)
	for _, number := range []uint64{out.To, out.From} {
		if fsm.HostContentOf(view, in.Name, number) == nil {
			return api.Errorf(api.CodeNotFound, "has no version %d", number).On(api.KindHostConfig, in.Name).
				Do("[[see: %s]]", cmdline.New("host-config versions %s", in.Name))
		}
	}
	row := func(number uint64) json.RawMessage {
		raw, _ := json.Marshal(api.ConfigVersion{Config: in.Name, Content: *fsm.HostContentOf(view, in.Name, number)}) // rows always encode
		return raw
	}
	shown, _ := x.showChange(api.Change{Kind: api.KindConfigVersion, Before: row(out.From), After: row(out.To)})
	from, to := service.Sides[api.ConfigVersion](&shown)
	out.Parts = hostconfig.Diff(&from.Content, &to.Content)
	x.index(view.Index())
	return x.answer(http.StatusOK, out)
}

// hostConfigFailed notifies of a node on which a version failed.
func hostConfigFailed(before, after *api.HostState) []*told {
	if before == nil || after == nil || after.State != api.HostFailed || before.State == api.HostFailed {
		return nil
	}
	if node, ok := api.HostNetworkNode(after.Config); ok {
		return []*told{{Notice: api.Notice{Event: api.NoticeRolloutFailed, Level: api.NoticeError, Kind: api.KindHostNetwork, Object: node,
			Text: "the network change on " + node + " failed", Next: "see why: debvisor host-network show " + node}}}
	}
	return []*told{{Notice: api.Notice{Event: api.NoticeRolloutFailed, Level: api.NoticeError, Kind: api.KindHostConfig, Object: after.Config,
		Text: fmt.Sprintf("version %d of host_config %s failed on %s", after.Wanted, after.Config, after.Node),
		Next: "see why: debvisor host-config status " + after.Config}}}
}
