package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const (
	rolloutPoll = 100 * time.Millisecond
	scanWait    = 15 * time.Second
	selectWait  = 5 * time.Second // for the leader to select the nodes of a new configuration
)

// hostConfigRow is a host configuration with its progress.
type hostConfigRow struct {
	api.HostConfig
	Status hostStatus `json:"status"`
}

// hostStatus is a rollout with its nodes.
type hostStatus struct {
	api.HostRollout
	Nodes      []api.HostState `json:"nodes"`
	Conditions []api.Condition `json:"conditions,omitzero"` // worst first
}

func (s *hostStatus) count(match func(*api.HostState) bool) (n int) {
	for i := range s.Nodes {
		if match(&s.Nodes[i]) {
			n++
		}
	}
	return n
}

// stuck says why no node can take the rollout; empty: one can, or it is too early to tell.
func (s *hostStatus) stuck(waited time.Duration) string {
	switch {
	case s.State != api.RolloutRunning:
	case len(s.Nodes) == 0 && waited >= selectWait:
		return "its nodes attribute selects no node; see the labels with: debvisor node list -o wide"
	case len(s.Nodes) > 0 && s.count(func(n *api.HostState) bool { return n.State == api.HostSkipped }) == len(s.Nodes):
		return "all selected nodes are skipped; " + s.Nodes[0].Node + ": " + s.Nodes[0].Reason
	}
	return ""
}

// hostStatuses reads every rollout, then the states of the nodes, and then the conditions of one kind.
func hostStatuses(ctx context.Context, c *client.Client, kind string, o client.ReadOptions) (map[string]hostStatus, error) {
	rollouts, err := client.Resource[api.HostRollout](c, api.KindHostRollout).All(ctx, client.ListOptions{ReadOptions: o})
	if err != nil {
		return nil, err
	}
	states, err := client.Resource[api.HostState](c, api.KindHostState).All(ctx, client.ListOptions{ReadOptions: o})
	if err != nil {
		return nil, err
	}
	var conditions map[string][]api.Condition
	if o.At == 0 { // conditions have no history
		conditions, err = conditionsByKey(ctx, c, kind)
		if err != nil {
			return nil, err
		}
	}
	all := map[string]hostStatus{}
	for _, r := range rollouts.Items {
		nodes := slices.DeleteFunc(slices.Clone(states.Items), func(s api.HostState) bool { return s.Config != r.Name })
		key := r.Name
		if node, ok := api.HostNetworkNode(r.Name); ok {
			key = node
		}
		all[r.Name] = hostStatus{r, items(nodes), conditions[key]}
	}
	return all, nil
}

func hostStatusOf(ctx context.Context, c *client.Client, name string) (*hostStatus, error) {
	row, err := hostConfigs().get(ctx, c, "", name, client.ReadOptions{})
	if err != nil {
		return nil, err
	}
	return &row.Status, nil
}

func hostConfigs() *noun[hostConfigRow] {
	kind, _ := api.LookupKind(api.KindHostConfig)
	plain := nounOf[api.HostConfig](kind.Name, "host configurations")
	n := &noun[hostConfigRow]{kind: kind, word: "host-config", aliases: []string{kind.Name}, many: plain.many, remove: plain.remove,
		watches: []string{kind.Name, api.KindHostRollout, api.KindHostState}, head: func(r *hostConfigRow) *api.Meta { return &r.Meta }}
	n.list = func(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[hostConfigRow], error) {
		list, err := plain.list(ctx, c, o)
		if err != nil {
			return nil, err
		}
		statuses, err := hostStatuses(ctx, c, kind.Name, o.ReadOptions)
		out := &client.List[hostConfigRow]{Index: list.Index}
		for _, config := range list.Items {
			out.Items = append(out.Items, hostConfigRow{config, statuses[config.Name]})
		}
		return out, err
	}
	n.get = func(ctx context.Context, c *client.Client, _, name string, o client.ReadOptions) (*hostConfigRow, error) {
		config, err := plain.get(ctx, c, "", name, o)
		if err != nil {
			return nil, err
		}
		statuses, err := hostStatuses(ctx, c, kind.Name, o)
		return &hostConfigRow{*config, statuses[name]}, err
	}
	n.columns = slices.Concat([]column[hostConfigRow]{nameColumn(n.head)}, hostConfigColumns(), metaColumns(n.head))
	return n
}

func hostConfigColumns() []column[hostConfigRow] {
	of := func(title string, wide bool, value func(r *hostConfigRow) string) column[hostConfigRow] {
		return column[hostConfigRow]{title: title, wide: wide, value: func(_ *app, r *hostConfigRow) string { return dash(value(r)) }}
	}
	return []column[hostConfigRow]{
		of("STATE", false, func(r *hostConfigRow) string {
			if r.Status.Paused {
				return r.Status.State + ",paused"
			}
			return r.Status.State
		}),
		of("VERSION", false, func(r *hostConfigRow) string { return versionNumber(r.Status.Target) }),
		of("LATEST", false, func(r *hostConfigRow) string { return versionNumber(r.Status.Latest) }),
		of("NODES", false, func(r *hostConfigRow) string {
			have := r.Status.count(func(s *api.HostState) bool { return s.Version != 0 && s.Version == r.Status.Target })
			return fmt.Sprintf("%d/%d", have, len(r.Status.Nodes))
		}),
		of("DRIFTED", false, func(r *hostConfigRow) string {
			return strconv.Itoa(r.Status.count(func(s *api.HostState) bool { return len(s.Drift) > 0 }))
		}),
		of("HEALTH", false, func(r *hostConfigRow) string { return worstState(r.Status.Conditions) }),
		of("SELECTOR", true, func(r *hostConfigRow) string { return labelText(r.Nodes) }),
		of("FILES", true, func(r *hostConfigRow) string {
			var paths []string
			for _, f := range r.Files {
				paths = append(paths, f.Path)
			}
			return strings.Join(paths, ", ")
		}),
		of("SYSCTL", true, func(r *hostConfigRow) string { return labelText(r.Sysctl) }),
		of("PACKAGES", true, func(r *hostConfigRow) string { return strings.Join(r.Packages, ", ") }),
		of("ON DRIFT", true, func(r *hostConfigRow) string { return cmp.Or(r.Drift, api.DriftReport) }),
	}
}

func versionNumber(n uint64) string {
	if n == 0 {
		return "-"
	}
	return strconv.FormatUint(n, 10)
}

func hostConfigCommand(a *app) *cobra.Command {
	n := hostConfigs()
	var to uint64
	rollback := steerCommand(a, "rollback", "Undo a running rollout, or roll out an earlier version",
		func(c *client.Client, ctx context.Context, name string, o ...client.Option) (*api.HostRollout, error) {
			return c.RollBackHostConfig(ctx, name, to, o...)
		})
	rollback.Flags().Uint64Var(&to, "to", 0, "return to version N (default: the one before the current or last rollout)")
	cmd := n.command(a, n.deleteCommand(a, ""), hostStatusCommand(a), hostVersionsCommand(a), hostDiffCommand(a), hostDriftCommand(a),
		steerCommand(a, "promote", "Resume a rollout, retry it, or roll out changed secrets", (*client.Client).PromoteHostConfig),
		steerCommand(a, "pause", "Pause a rollout after its current batch", (*client.Client).PauseHostConfig), rollback,
		hostProfileCommand(a), checkSSHCommand(a))
	cmd.Short = "Manage the files, sysctls and packages of hosts"
	cmd.Long = `Manages the files, sysctls and packages of hosts. Declare a host_config in a
file and apply it. Each change becomes a version, which goes to its canaries
and then to the other nodes in batches. A failed check rolls it back.`
	return cmd
}

// hostVerb is a subcommand whose argument is the name of a host configuration.
func hostVerb(a *app, verb, short string, run func(ctx context.Context, c *client.Client, name string) error) *cobra.Command {
	return &cobra.Command{Use: verb + " NAME", Short: short, Example: "  debvisor host-config " + verb + " time",
		Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(hostConfigs()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error { return run(ctx, c, args[0]) })}
}

func steerCommand(a *app, verb, short string,
	call func(*client.Client, context.Context, string, ...client.Option) (*api.HostRollout, error)) *cobra.Command {
	var ch change
	cmd := hostVerb(a, verb, short, func(ctx context.Context, c *client.Client, name string) error {
		var rollout *api.HostRollout
		planned, err := ch.do(a, func(o ...client.Option) (err error) {
			rollout, err = call(c, ctx, name, o...)
			return err
		})
		switch {
		case err != nil || planned:
			return err
		case rollout.Paused:
			return a.result(rollout, "host-config %s is paused; promote resumes it", name)
		}
		return a.result(rollout, "host-config %s is %s; target version: %s", name, strings.ReplaceAll(rollout.State, "_", " "),
			versionNumber(rollout.Target))
	})
	ch.flags(cmd)
	return cmd
}

// awaitHostStatus polls until done or the timeout, and returns the last status.
func awaitHostStatus(ctx context.Context, c *client.Client, name string, timeout time.Duration,
	done func(*hostStatus) bool) (*hostStatus, error) {
	for deadline, pause := time.After(timeout), rolloutPoll; ; pause = min(pause+pause/8, time.Second) {
		status, err := hostStatusOf(ctx, c, name)
		if err != nil || done(status) {
			return status, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-deadline:
			return status, nil
		case <-time.After(pause):
		}
	}
}

func hostStatusCommand(a *app) *cobra.Command {
	var wait bool
	var timeout time.Duration
	cmd := hostVerb(a, "status", "Show the rollout on each node", func(ctx context.Context, c *client.Client, name string) error {
		began, stuck := time.Now(), ""
		status, err := awaitHostStatus(ctx, c, name, timeout, func(s *hostStatus) bool {
			stuck = s.stuck(time.Since(began))
			return !wait || stuck != "" || s.State == api.RolloutComplete || s.State == api.RolloutRolledBack
		})
		if err != nil {
			return err
		}
		t := table{titles: []string{"NODE", "STATE", "VERSION", "DETAILS"}, keep: []bool{true, true, true}, wrap: true}
		for _, s := range status.Nodes {
			t.rows = append(t.rows, []string{s.Node, s.State, versionNumber(s.Version), dash(cmp.Or(s.Reason, strings.Join(s.Drift, "; ")))})
		}
		summary := wrap(clean(status.Summary(status.Nodes)), a.limit(), 2, 0)
		if err := a.result(status, "%s\n%s", summary, strings.TrimSuffix(t.render(a.limit()), "\n")); err != nil {
			return err
		}
		if !a.structured() {
			a.printProblems(status.Conditions)
		}
		if wait && stuck != "" {
			return fmt.Errorf("the rollout of %s cannot continue: %s", name, stuck)
		}
		if wait && status.State != api.RolloutComplete {
			return fmt.Errorf("the rollout of %s is not complete: it is %s", name, strings.ReplaceAll(status.State, "_", " "))
		}
		return nil
	})
	cmd.Flags().DurationVar(&timeout, "timeout", time.Hour, "with --wait, give up after this time")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the rollout ends, and fail unless it completes")
	return cmd
}

func hostVersionsCommand(a *app) *cobra.Command {
	return hostVerb(a, "versions", "List the versions of a configuration", func(ctx context.Context, c *client.Client, name string) error {
		status, err := hostStatusOf(ctx, c, name)
		if err != nil {
			return err
		}
		list, err := client.Resource[api.ConfigVersion](c, api.KindConfigVersion).All(ctx, client.ListOptions{Search: name + "."})
		if err != nil {
			return err
		}
		versions := slices.DeleteFunc(list.Items, func(v api.ConfigVersion) bool { return v.Config != name })
		slices.SortFunc(versions, func(a, b api.ConfigVersion) int { return cmp.Compare(b.Number, a.Number) })
		t := table{titles: []string{"VERSION", "SHA-256", "STATUS", "NODES", "AGE", "BY"}}
		for _, v := range versions {
			state := "not completed"
			if v.Number == status.Target {
				state = "target"
			} else if slices.Contains(status.Completed, v.Number) {
				state = "completed"
			}
			nodes := status.count(func(s *api.HostState) bool { return s.Version == v.Number })
			t.rows = append(t.rows, []string{versionNumber(v.Number), fmt.Sprintf("%.12s", v.SHA256), state, strconv.Itoa(nodes),
				age(a.now(), v.CreatedAt), dash(v.By)})
		}
		return a.result(items(versions), "%s", strings.TrimSuffix(t.render(a.limit()), "\n"))
	})
}

func hostDiffCommand(a *app) *cobra.Command {
	var from, to uint64
	cmd := hostVerb(a, "diff", "Compare two versions of a host configuration", func(ctx context.Context, c *client.Client, name string) error {
		diff, err := c.DiffHostConfig(ctx, name, from, to)
		if err != nil {
			return err
		}
		if a.structured() || len(diff.Parts) == 0 {
			return a.result(diff, "versions %d and %d do not differ", diff.From, diff.To)
		}
		a.printf("--- version %d\n+++ version %d\n", diff.From, diff.To)
		a.showDiffParts(diff.Parts)
		return nil
	})
	cmd.Flags().Uint64Var(&from, "from", 0, "compare from version N (default: the one before --to)")
	cmd.Flags().Uint64Var(&to, "to", 0, "compare to version N (default: the latest)")
	return cmd
}

func (a *app) showDiffParts(parts []api.HostDiffPart) {
	for _, part := range parts {
		a.printf("\n%s\n", clean(part.Name))
		for _, line := range part.Lines {
			text := clean(strings.ReplaceAll(line, "\t", "    "))
			if color := map[byte]string{'+': colorCreate, '-': colorDelete}[line[0]]; color != "" && a.color() {
				text = color + text + colorEnd
			}
			a.printf("%s\n", text)
		}
	}
}

func hostDriftCommand(a *app) *cobra.Command {
	var cached bool
	cmd := hostVerb(a, "drift", "Show how hosts differ from their version", func(ctx context.Context, c *client.Client, name string) error {
		asked := &api.HostRollout{}
		if !cached {
			if rollout, err := c.ScanHostConfig(ctx, name); api.CodeOf(err) == api.CodeForbidden {
				a.notef("you do not have permission to start a check; showing the last reports")
			} else if asked = rollout; err != nil {
				return err
			}
		}
		silent := func(s *api.HostState) bool { return s.Scan < asked.Scan && s.Version != 0 }
		status, err := awaitHostStatus(ctx, c, name, scanWait, func(status *hostStatus) bool {
			return status.count(func(s *api.HostState) bool { return silent(s) && !s.Busy() && s.State != api.HostSkipped }) == 0
		})
		if err != nil {
			return err
		}
		t := table{titles: []string{"NODE", "DRIFT"}, keep: []bool{true}, wrap: true}
		for _, s := range status.Nodes {
			lines := s.Drift
			if silent(&s) {
				lines = append(lines, "unknown: the node did not answer")
			} else if s.Version == 0 {
				lines = []string{"the node has no version"}
			} else if len(lines) == 0 {
				lines = []string{"none"}
			}
			for _, line := range lines {
				t.rows = append(t.rows, []string{s.Node, line})
			}
		}
		return a.result(status.Nodes, "%s", strings.TrimSuffix(t.render(a.limit()), "\n"))
	})
	cmd.Flags().BoolVar(&cached, "cached", false, "show the last reports instead of checking the nodes now")
	return cmd
}
