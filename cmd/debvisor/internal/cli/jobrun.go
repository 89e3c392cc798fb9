package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const (
	jobPollMin     = 50 * time.Millisecond
	jobPollMax     = time.Second
	statusTimedOut = 124 // as timeout(1)
)

// jobStartCommand makes "execute" and "retry".
func jobStartCommand(a *app, verb string) *cobra.Command {
	var ch change
	var wait bool
	var number int
	var args api.JobExecuteArgs
	short := map[string]string{"execute": "Run a job now", "retry": "Retry a failed run on the targets that did not succeed"}
	var cmd *cobra.Command
	cmd = namedJobCommand(a, verb, short[verb], "--wait", func(ctx context.Context, c *client.Client, name string) error {
		if cmd.Flags().Changed("target") && args.Target == "" { // e.g. an unset shell variable, which must not mean all targets
			return api.Invalid("target", "is empty").Allow("the name of a VM or node")
		}
		var run *api.JobRun
		planned, err := ch.do(a, func(o ...client.Option) (err error) {
			if verb == "retry" {
				run, err = c.RetryJob(ctx, a.tenantName(), name, number, o...)
			} else {
				run, err = c.ExecuteJob(ctx, a.tenantName(), name, args, o...)
			}
			return err
		})
		switch {
		case err != nil || planned:
			return err
		case !wait:
			return a.result(run, "run %d of job %s is queued; follow it with: debvisor job logs %s -f", run.Number, name, name)
		}
		if run, err = (&logPrinter{a: a, c: c, follow: true}).print(ctx, name, run.Number); err != nil {
			return err
		}
		return runError(run)
	})
	ch.flags(cmd)
	cmd.Flags().BoolVar(&wait, "wait", false, "stream the output, and exit with the command's exit code")
	if verb == "retry" {
		cmd.Flags().IntVar(&number, "run", 0, "retry run N instead of the last failed one")
	} else {
		cmd.Aliases = []string{"run"}
		cmd.Flags().BoolVar(&args.Force, "force", false, "do not wait for required jobs")
		cmd.Flags().StringVar(&args.Target, "target", "", "run only on this VM or node, which the job must select")
	}
	return cmd
}

func runError(run *api.JobRun) error {
	status := statusError
	switch {
	case run.State == api.RunDone:
		return nil
	case run.State == api.RunTimedOut:
		status = statusTimedOut
	case run.Exit > 0 && run.Exit < 256:
		status = run.Exit
	}
	return &exitError{status: status, err: fmt.Errorf("run %d of job %s ended as %s: %s", run.Number, run.Job, run.State, run.Reason)}
}

func jobCancelCommand(a *app) *cobra.Command {
	var ch change
	var number int
	cmd := namedJobCommand(a, "cancel", "Cancel the pending and running runs of a job", "--run 12",
		func(ctx context.Context, c *client.Client, name string) error {
			var applied *api.Applied
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				applied, err = c.CancelJob(ctx, a.tenantName(), name, number, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			return a.result(applied, "cancellation of job %s is requested", name)
		})
	ch.flags(cmd)
	cmd.Flags().IntVar(&number, "run", 0, "cancel only run N")
	return cmd
}

func jobLogsCommand(a *app) *cobra.Command {
	var number int
	p := &logPrinter{a: a}
	cmd := namedJobCommand(a, "logs", "Show the output of a run", "--follow", func(ctx context.Context, c *client.Client, name string) error {
		p.c = c
		_, err := p.print(ctx, name, number)
		return ignoreEnd(ctx, err)
	})
	cmd.Flags().BoolVarP(&p.follow, "follow", "f", false, "stream the output until the run ends")
	cmd.Flags().IntVar(&number, "run", 0, "show run N instead of the last one")
	cmd.Flags().StringVar(&p.target, "target", "", "show only this node or VM")
	return cmd
}

// logPrinter writes the output of a run. With several targets, each line begins with the name of its target.
type logPrinter struct {
	a      *app
	c      *client.Client
	follow bool
	target string
	logs   map[string]*targetLog
	noted  string
}

type targetLog struct {
	last     api.JobLog
	buffered []byte // not printed yet; everything, for -o json
	complete bool
}

func (p *logPrinter) print(ctx context.Context, job string, number int) (*api.JobRun, error) {
	p.logs = map[string]*targetLog{}
	for pause := jobPollMin; ; pause = min(pause+jobPollMin, jobPollMax) {
		detail, err := p.c.JobRun(ctx, p.a.tenantName(), job, number)
		if err == nil {
			number = detail.Run.Number
			err = p.printTargets(ctx, detail)
		}
		switch code := api.CodeOf(err); {
		case p.follow && (code == api.CodeNoLeader || code == api.CodeUnavailable): // the run continues through an election
			p.note("the cluster is unreachable; retrying")
		case err != nil:
			return nil, err
		case !p.follow || api.RunEnded(detail.Run.State):
			return detail.Run, p.finish(detail)
		case detail.Run.State == api.RunPending && pause > 5*jobPollMin || slices.ContainsFunc(detail.Targets, retrying):
			p.note(detail.Run.Reason)
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(pause):
		}
	}
}

func retrying(t *api.JobTarget) bool { return t.State == api.RunPending && t.Attempt > 1 }

func (p *logPrinter) note(text string) {
	if text != "" && text != p.noted {
		p.noted = text
		p.a.notef("%s", clean(text))
	}
}

func (p *logPrinter) printTargets(ctx context.Context, detail *api.JobRunDetail) error {
	for _, t := range detail.Targets {
		if p.target != "" && p.target != t.Target && p.target != t.Label() {
			continue
		}
		log := cmp.Or(p.logs[t.Target], &targetLog{})
		p.logs[t.Target] = log
		for more := t.LogNode != "" && !log.complete; more; more = log.last.More {
			next, err := p.c.JobLog(ctx, detail.Run, t.Target, log.last)
			if err != nil {
				return err
			}
			log.last, log.buffered = *next, append(log.buffered, next.Data...)
			p.note(next.Note)
		}
		if log.complete = api.RunEnded(t.State); p.a.structured() {
			continue
		}
		prefix := ""
		if len(detail.Targets) > 1 && p.target == "" {
			prefix = t.Label() + ": "
		}
		p.flush(log, prefix, log.complete || !p.follow)
	}
	return nil
}

// flush prints whole lines, or with last everything. A terminal gets no control characters.
func (p *logPrinter) flush(log *targetLog, prefix string, last bool) {
	end := len(log.buffered)
	if prefix == "" && !p.a.terminal {
		p.a.printf("%s", log.buffered)
	} else {
		if !last {
			end = bytes.LastIndexByte(log.buffered, '\n') + 1
		}
		for line := range strings.Lines(string(log.buffered[:end])) {
			if line = strings.TrimSuffix(line, "\n"); p.a.terminal {
				line = clean(strings.ReplaceAll(strings.TrimSuffix(line, "\r"), "\t", "    "))
			}
			p.a.printf("%s%s\n", prefix, line)
		}
	}
	log.buffered = log.buffered[end:]
}

func (p *logPrinter) finish(detail *api.JobRunDetail) error {
	if p.target != "" && len(p.logs) == 0 {
		return api.Errorf(api.CodeNotFound, "has no target %q", p.target).On(api.KindJobRun, detail.Run.Name)
	}
	if len(detail.Targets) < detail.Run.Targets {
		p.note(fmt.Sprintf("output is kept only for the last %d runs", api.JobRunsKept))
	}
	if !p.a.structured() {
		return nil
	}
	output := map[string]string{}
	for target, log := range p.logs {
		output[target] = string(log.buffered)
	}
	return p.a.emit(struct {
		*api.JobRunDetail
		Output map[string]string `json:"output"`
	}{detail, output})
}
