package cli

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	jobservice "github.com/debvisor/debvisor/internal/service/job"
)

// jobStatsRow is the statistics of one job.
type jobStatsRow struct {
	Name string `json:"name"`
	api.JobStats
	State *api.JobState `json:"state"`
}

func jobStatsCommand(a *app) *cobra.Command {
	return &cobra.Command{Use: "stats [NAME]", Short: "Show the success rate, duration and lateness of jobs",
		Example: "  debvisor job stats\n  debvisor job stats dump", ValidArgsFunction: a.completeArgs(jobs()),
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return exactly("NAME")(cmd, args)
		},
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			if len(args) == 0 {
				return a.showAllJobStats(ctx, c)
			}
			return a.showJobStats(ctx, c, args[0])
		})}
}

func (a *app) showJobStats(ctx context.Context, c *client.Client, name string) error {
	status, err := c.JobStatus(ctx, a.tenantName(), name)
	if err != nil {
		return err
	}
	state, s := status.State, status.Stats
	t := table{titles: []string{"METRIC", "VALUE"}, keep: []bool{true}, rows: [][]string{
		{"runs", fmt.Sprintf("%d done, %d failed, %d canceled, %d skipped", state.Done, state.Failed, state.Cancelled, state.Skipped)},
		{"missed slots", strconv.Itoa(state.Missed)}}}
	if s.Samples > 0 {
		t.rows = append(t.rows, []string{"success rate", fmt.Sprintf("%.1f%%", 100*s.SuccessRate)},
			[]string{"duration", fmt.Sprintf("p50 %s, p95 %s", elapsedText(s.DurationP50), elapsedText(s.DurationP95))},
			[]string{"lateness", fmt.Sprintf("p50 %s, p95 %s", elapsedText(s.LatenessP50), elapsedText(s.LatenessP95))})
	}
	return a.printTable(jobStatsRow{name, s, state}, t)
}

func (a *app) showAllJobStats(ctx context.Context, c *client.Client) error {
	o := client.ListOptions{Tenant: a.tenantName()}
	states, err := client.Resource[api.JobState](c, api.KindJobState).All(ctx, o)
	if err != nil {
		return err
	}
	runs, err := client.Resource[api.JobRun](c, api.KindJobRun).All(ctx, o)
	if err != nil {
		return err
	}
	byJob := map[string][]*api.JobRun{}
	for _, run := range runs.Items {
		key := api.Key(run.Tenant, run.Job)
		byJob[key] = append(byJob[key], &run)
	}
	rows := []jobStatsRow{}
	for _, state := range states.Items {
		rows = append(rows, jobStatsRow{state.Name, jobservice.Stats(&state, byJob[api.Key(state.Tenant, state.Name)]), &state})
	}
	ifAny := func(count int, text string) string {
		if count == 0 {
			return "-"
		}
		return text
	}
	return showRows(a, "jobs", rows,
		keptColumn("NAME", func(r *jobStatsRow) string { return r.Name }),
		keptColumn("DONE", func(r *jobStatsRow) string { return strconv.Itoa(r.State.Done) }),
		keptColumn("FAILED", func(r *jobStatsRow) string { return strconv.Itoa(r.State.Failed) }),
		keptColumn("SKIPPED", func(r *jobStatsRow) string { return strconv.Itoa(r.State.Skipped) }),
		keptColumn("SUCCESS", func(r *jobStatsRow) string {
			return ifAny(r.State.Done+r.State.Failed, fmt.Sprintf("%.1f%%", 100*r.SuccessRate))
		}),
		textColumn("DURATION P95", func(r *jobStatsRow) string { return ifAny(r.Samples, elapsedText(r.DurationP95)) }),
		textColumn("LATENESS P95", func(r *jobStatsRow) string { return ifAny(r.Samples, elapsedText(r.LatenessP95)) }))
}
