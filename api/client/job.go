package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/debvisor/debvisor/api"
)

// jobCall builds a request about a job. query alternates names and values; empty values are omitted.
func jobCall(method, tenant, name, verb string, query ...string) *call {
	c := &call{method: method, path: "/v1/jobs/" + url.PathEscape(name) + "/" + verb, query: tenantQuery(tenant)}
	for i := 0; i < len(query); i += 2 {
		if query[i+1] != "" {
			c.query.Set(query[i], query[i+1])
		}
	}
	return c
}

func jobChange[T any](ctx context.Context, c *Client, tenant, name, verb string, body any, options []Option) (*T, error) {
	request := jobCall(http.MethodPost, tenant, name, verb)
	request.in = body
	return result[T](ctx, c, request, options)
}

// ExecuteJob runs a job now.
func (c *Client) ExecuteJob(ctx context.Context, tenant, name string, args api.JobExecuteArgs, options ...Option) (*api.JobRun, error) {
	return jobChange[api.JobRun](ctx, c, tenant, name, "execute", args, options)
}

// RetryJob repeats a run on the targets that did not succeed; number 0 is the last failed run.
func (c *Client) RetryJob(ctx context.Context, tenant, name string, number int, options ...Option) (*api.JobRun, error) {
	return jobChange[api.JobRun](ctx, c, tenant, name, "retry", api.JobRunArgs{Number: number}, options)
}

// CancelJob cancels a run; number 0 cancels all active runs.
func (c *Client) CancelJob(ctx context.Context, tenant, name string, number int, options ...Option) (*api.Applied, error) {
	return jobChange[api.Applied](ctx, c, tenant, name, "cancel", api.JobRunArgs{Number: number}, options)
}

// JobStatus returns a job with its recent runs and statistics.
func (c *Client) JobStatus(ctx context.Context, tenant, name string) (*api.JobStatus, error) {
	return result[api.JobStatus](ctx, c, jobCall(http.MethodGet, tenant, name, "status"), nil)
}

// JobSlots lists the slots after from, which is in RFC 3339; empty: now.
func (c *Client) JobSlots(ctx context.Context, tenant, name, from string, count int) ([]time.Time, error) {
	slots, err := result[[]time.Time](ctx, c, jobCall(http.MethodGet, tenant, name, "next", "from", from, "count", strconv.Itoa(count)), nil)
	if err != nil {
		return nil, err
	}
	return *slots, nil
}

// JobRuns lists the last runs of a job, newest first.
func (c *Client) JobRuns(ctx context.Context, tenant, name string, limit int) ([]*api.JobRun, error) {
	runs, err := result[[]*api.JobRun](ctx, c, jobCall(http.MethodGet, tenant, name, "runs", "limit", strconv.Itoa(limit)), nil)
	if err != nil {
		return nil, err
	}
	return *runs, nil
}

// JobRun returns a run with its targets; number 0 is the newest that was not skipped.
func (c *Client) JobRun(ctx context.Context, tenant, name string, number int) (*api.JobRunDetail, error) {
	return result[api.JobRunDetail](ctx, c, jobCall(http.MethodGet, tenant, name, "run", "number", strconv.Itoa(number)), nil)
}

// JobLog returns the output of a target that follows a previous answer; the zero JobLog reads from the start.
func (c *Client) JobLog(ctx context.Context, run *api.JobRun, target string, previous api.JobLog) (*api.JobLog, error) {
	return result[api.JobLog](ctx, c, jobCall(http.MethodGet, run.Tenant, run.Job, "log", "number", strconv.Itoa(run.Number),
		"target", target, "offset", strconv.FormatInt(previous.Offset, 10), "node", previous.Node), nil)
}
