package cli

import (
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

// jobRow is a job with its state and its conditions, worst first.
type jobRow struct {
	api.Job
	State      api.JobState    `json:"state,omitzero"`
	Conditions []api.Condition `json:"conditions,omitzero"`
}

func jobs() *noun[jobRow] {
	plain := nounOf[api.Job](api.KindJob, "jobs")
	n := &noun[jobRow]{kind: plain.kind, word: plain.word, many: plain.many, remove: plain.remove, list: listJobs,
		watches: []string{api.KindJob, api.KindJobState}, head: func(r *jobRow) *api.Meta { return &r.Meta }}
	n.get = func(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*jobRow, error) {
		job, err := plain.get(ctx, c, tenant, name, o)
		if err != nil {
			return nil, err
		}
		row := &jobRow{Job: *job}
		if state, _, err := client.Resource[api.JobState](c, api.KindJobState).Get(ctx, tenant, name, o); err == nil {
			row.State = *state // a custom role may lack the permission
		}
		conditions, err := tenantConditions(ctx, c, api.KindJob, job.Tenant, name, o)
		row.Conditions = conditions[api.Key(job.Tenant, name)]
		return row, err
	}
	n.details = func(_ context.Context, _ *app, _ *client.Client, r *jobRow, _ client.ReadOptions) string {
		return problemLines(r.Conditions)
	}
	n.columns = slices.Concat([]column[jobRow]{nameColumn(n.head),
		{title: "SCHEDULE", value: func(_ *app, r *jobRow) string { return r.ScheduleText() }},
		{title: "STATE", keep: true, value: func(_ *app, r *jobRow) string { return r.stateText() }},
		{title: "HEALTH", keep: true, value: func(_ *app, r *jobRow) string { return r.healthText() }},
		{title: "LAST RUN", keep: true, value: func(_ *app, r *jobRow) string { return dash(r.State.LastResult) }},
		{title: "RUNS", value: func(_ *app, r *jobRow) string { return jobWorkText(&r.Job) }},
		{title: "REQUIRES", wide: true, value: func(_ *app, r *jobRow) string { return dash(strings.Join(r.Requires, ",")) }},
		{title: "CONFLICTS", wide: true, value: func(_ *app, r *jobRow) string { return dash(strings.Join(r.Conflicts, ",")) }},
		{title: "OWNER", wide: true, value: func(_ *app, r *jobRow) string { return dash(r.State.Owner) }},
		{title: "DESCRIPTION", wide: true, value: func(_ *app, r *jobRow) string { return dash(r.Description) }},
	}, metaColumns(n.head))
	return n
}

func listJobs(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[jobRow], error) {
	all, err := client.Resource[api.Job](c, api.KindJob).All(ctx, o)
	if err != nil {
		return nil, err
	}
	byKey := map[string]api.JobState{}
	o.Search = ""
	if states, err := client.Resource[api.JobState](c, api.KindJobState).All(ctx, o); err == nil {
		for _, s := range states.Items {
			byKey[api.Key(s.Tenant, s.Name)] = s
		}
	} else if api.CodeOf(err) != api.CodeForbidden {
		return nil, err
	}
	conditions, err := tenantConditions(ctx, c, api.KindJob, tenantOf(o), "", o.ReadOptions)
	if err != nil {
		return nil, err
	}
	list := &client.List[jobRow]{Index: all.Index}
	for _, job := range all.Items {
		key := api.Key(job.Tenant, job.Name)
		list.Items = append(list.Items, jobRow{job, byKey[key], conditions[key]})
	}
	return list, nil
}

func (r *jobRow) healthText() string {
	switch {
	case len(r.Conditions) == 0:
		return "-"
	case r.Conditions[0].State == api.ConditionFailing && r.Conditions[0].Code == api.EventJobOverdue:
		return "overdue"
	}
	return r.Conditions[0].State
}

func (r *jobRow) stateText() string {
	switch {
	case r.State.Active() > 0:
		return "active"
	case r.Disabled:
		return "disabled"
	}
	return "idle"
}

func jobWorkText(j *api.Job) string {
	switch {
	case j.Host != nil:
		return "host: " + strings.Join(j.Host.Command, " ")
	case j.Guest != nil:
		return "guest: " + strings.Join(j.Guest.Command, " ")
	case j.Action.Plugin != "":
		return "plugin: " + j.Action.FullVerb()
	}
	return "action: " + j.Action.Verb
}

func jobCommand(a *app) *cobra.Command {
	n := jobs()
	cmd := n.command(a, jobScheduleCommand(a),
		only("set", jobScheduleCommand(a), "Change the settings of a job", "job set trim --cron @daily"),
		jobSwitchCommand(a, "enable"), jobSwitchCommand(a, "disable"),
		n.deleteCommand(a, " and cancel their runs"), jobStartCommand(a, "execute"), jobStartCommand(a, "retry"), jobCancelCommand(a),
		jobStatusCommand(a), jobHistoryCommand(a), jobStatsCommand(a), jobLogsCommand(a), jobNextCommand(a), jobGraphCommand(a))
	cmd.Short = "Schedule and run commands and actions"
	return cmd
}

// namedJobCommand is a subcommand whose only argument is the name of a job.
func namedJobCommand(a *app, verb, short, example string, run func(context.Context, *client.Client, string) error) *cobra.Command {
	return &cobra.Command{Use: verb + " NAME", Short: short, Example: strings.TrimRight("  debvisor job "+verb+" dump "+example, " "),
		Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(jobs()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error { return run(ctx, c, args[0]) })}
}

func (a *app) printTable(value any, t table) error {
	if a.structured() {
		return a.emit(value)
	}
	a.printf("%s", t.render(a.limit()))
	return nil
}

func slotText(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func runsTable(runs []*api.JobRun) table {
	t := table{titles: []string{"RUN", "SLOT", "STATE", "DURATION", "DETAILS"}, keep: []bool{true, true, true, true}}
	for _, r := range runs {
		duration, details := "-", r.Reason
		if !r.StartedAt.IsZero() && !r.EndedAt.IsZero() {
			duration = elapsedText(r.EndedAt.Sub(r.StartedAt))
		}
		if details == "" && r.Trigger != api.TriggerSchedule {
			details = r.Trigger
		}
		if r.Missed > 0 {
			details += fmt.Sprintf(" (missed slots: %d)", r.Missed)
		}
		t.rows = append(t.rows, []string{strconv.Itoa(r.Number), slotText(r.Slot), r.State, duration, dash(details)})
	}
	return t
}

func elapsedText(d time.Duration) string {
	if d < time.Minute {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

func jobStatusCommand(a *app) *cobra.Command {
	var number int
	cmd := namedJobCommand(a, "status", "Show the status of a job and of its last run", "--run 12",
		func(ctx context.Context, c *client.Client, name string) error {
			status, err := c.JobStatus(ctx, a.tenantName(), name)
			if err != nil {
				return err
			}
			detail := &api.JobRunDetail{}
			if len(status.Runs) > 0 || number != 0 {
				if detail, err = c.JobRun(ctx, a.tenantName(), name, number); err != nil {
					return err
				}
			}
			if a.structured() && number != 0 {
				return a.emit(detail)
			} else if a.structured() {
				return a.emit(status)
			}
			a.say(2, fmt.Sprintf("job %s (%s, owner %s): %s", name, status.Job.ScheduleText(), status.State.Owner, status.Summary))
			a.printProblems(status.Conditions)
			if detail.Run == nil {
				return nil
			}
			runs, targets := runsTable([]*api.JobRun{detail.Run}), table{titles: []string{"TARGET", "STATE", "ATTEMPT", "DETAILS"}}
			a.printf("\n%s", runs.render(a.limit()))
			for _, t := range detail.Targets {
				targets.rows = append(targets.rows, []string{t.Label(), t.State, strconv.Itoa(t.Attempt), dash(t.Reason)})
			}
			if len(targets.rows) > 0 {
				a.printf("\n%s", targets.render(a.limit()))
			}
			return nil
		})
	cmd.Flags().IntVar(&number, "run", 0, "show run N instead of the last one")
	return cmd
}

func jobHistoryCommand(a *app) *cobra.Command {
	var limit int
	cmd := namedJobCommand(a, "history", "List the runs of a job, newest first", "--limit 100",
		func(ctx context.Context, c *client.Client, name string) error {
			runs, err := c.JobRuns(ctx, a.tenantName(), name, limit)
			if err != nil {
				return err
			}
			return a.printTable(runs, runsTable(runs))
		})
	cmd.Flags().IntVar(&limit, "limit", api.JobRunsKept, fmt.Sprintf("list the last N runs, at most %d", api.JobHistoryMax))
	return cmd
}

func jobNextCommand(a *app) *cobra.Command {
	var from string
	var count int
	cmd := namedJobCommand(a, "next", "List the next scheduled times of a job", "--from 2027-03-27T00:00:00Z --count 3",
		func(ctx context.Context, c *client.Client, name string) error {
			if count < 1 || count > api.JobNextSlotsMax {
				return &usageError{err: fmt.Errorf("--count is %d; it must be 1 to %d", count, api.JobNextSlotsMax)}
			}
			job, _, err := client.Resource[api.Job](c, api.KindJob).Get(ctx, a.tenantName(), name, client.ReadOptions{})
			if err != nil {
				return err
			}
			start, err := pointArgIn("from", from, job.TimeZone)
			if err != nil {
				return err
			}
			slots, err := c.JobSlots(ctx, a.tenantName(), name, start, count)
			if err != nil {
				return err
			}
			zone, unknown := api.LoadZone("time_zone", job.TimeZone)
			if unknown != nil {
				zone = time.UTC
			}
			t := table{titles: []string{"SLOT", "LOCAL TIME"}}
			for _, slot := range slots {
				t.rows = append(t.rows, []string{slotText(slot), slot.In(zone).Format("Mon 2006-01-02 15:04:05 MST")})
			}
			return a.printTable(slots, t)
		})
	cmd.Flags().IntVar(&count, "count", api.JobNextSlotsDefault, "list N slots")
	cmd.Flags().StringVar(&from, "from", "", "list the slots after this time, in RFC 3339 or in the job's time zone (default: now)")
	return cmd
}

func jobGraphCommand(a *app) *cobra.Command {
	type edge struct {
		Job      string `json:"job"`
		Relation string `json:"relation"`
		Other    string `json:"other"`
	}
	return &cobra.Command{Use: "graph", Short: "List the requirements and conflicts between jobs", Example: "  debvisor job graph",
		Args: exactly(), RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := client.Resource[api.Job](c, api.KindJob).All(ctx, client.ListOptions{Tenant: a.tenantName()})
			if err != nil {
				return err
			}
			edges, t := []edge{}, table{titles: []string{"JOB", "RELATION", "OTHER"}}
			add := func(job, relation string, others []string) {
				for _, other := range others {
					edges, t.rows = append(edges, edge{job, relation, other}), append(t.rows, []string{job, relation, other})
				}
			}
			for _, job := range all.Items {
				add(job.Name, "requires", job.Requires)
				add(job.Name, "conflicts", job.Conflicts)
			}
			return a.printTable(edges, t)
		})}
}
