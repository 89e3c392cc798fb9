package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// withJobs runs a measurement on a new cluster of three nodes that run host commands.
func withJobs(name string, measure func(context.Context, *bench, *dev) error) func(context.Context, *bench) error {
	return func(ctx context.Context, b *bench) error {
		d, err := b.startWhole(ctx, name, "--hypervisor", "sim", "--host-commands")
		if err != nil {
			return err
		}
		defer d.stop()
		return measure(ctx, b, d)
	}
}

// applyJobs creates count jobs with the same HCL body.
func (b *bench) applyJobs(ctx context.Context, d *dev, prefix string, count int, body string) error {
	const perFile = 1000
	file := filepath.Join(d.dir, "jobs.hcl")
	for from := 0; from < count; from += perFile {
		var text strings.Builder
		for i := from; i < min(count, from+perFile); i++ {
			fmt.Fprintf(&text, "job \"%s-%d\" {\n%s\n}\n", prefix, i, body)
		}
		if err := os.WriteFile(file, []byte(text.String()), 0o600); err != nil {
			return err
		}
		cmd := exec.CommandContext(ctx, b.binary, "apply", "-f", file)
		cmd.Env = []string{"DEBVISOR_ADDR=" + strings.Join(d.addresses, ","), "DEBVISOR_CACERT=" + d.ca, "DEBVISOR_KEY=" + d.key}
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("apply jobs: %w: %s", err, out[max(0, len(out)-500):])
		}
	}
	return nil
}

// settledJobs waits until every job has had a run and none is active.
func (d *dev) settledJobs(ctx context.Context) ([]api.JobState, error) {
	for range 120 {
		settle(ctx, 2*time.Second)
		states, err := client.Resource[api.JobState](d.client, api.KindJobState).All(ctx, client.ListOptions{})
		if err != nil {
			return nil, err
		}
		settled := true
		for _, s := range states.Items {
			settled = settled && s.Runs > 0 && s.Active() == 0
		}
		if settled {
			return states.Items, nil
		}
	}
	return nil, fmt.Errorf("runs are still active after four minutes")
}

// jobBurst lets 1,000 host commands come due in one second. Each writes the time at which it ran.
func jobBurst(ctx context.Context, b *bench, d *dev) error {
	const count = 1000
	slot, file := time.Now().Add(15*time.Second).Truncate(time.Second), filepath.Join(d.dir, "times")
	body := fmt.Sprintf("at = %q\nhost { command = [\"sh\", \"-c\", \"exec date +%%s%%N >>%s\"] }", slot.Format(time.RFC3339), file)
	if err := b.applyJobs(ctx, d, "burst", count, body); err != nil {
		return err
	}
	settle(ctx, time.Until(slot)+3*time.Second)
	if _, err := d.settledJobs(ctx); err != nil {
		return err
	}
	runs, err := client.Resource[api.JobRun](d.client, api.KindJobRun).All(ctx, client.ListOptions{})
	if err != nil {
		return err
	}
	raw, err := os.ReadFile(file)
	if lines := strings.Count(string(raw), "\n"); err != nil || lines != count {
		return fmt.Errorf("%d of %d commands ran: %v", lines, count, err)
	}
	var started, executed []time.Duration
	for _, run := range runs.Items {
		started = append(started, run.StartedAt.Sub(slot))
	}
	for line := range strings.FieldsSeq(string(raw)) {
		ns, _ := strconv.ParseInt(line, 10, 64)
		executed = append(executed, time.Unix(0, ns).Sub(slot))
	}
	const figure = "1,000 jobs due in one second, median lateness "
	late := median(started)
	b.add(figure+"of the run", late.Round(time.Millisecond).String(), "300ms", late <= 300*time.Millisecond)
	b.add(figure+"of the command's own clock", median(executed).Round(time.Millisecond).String(), "", false)
	return nil
}

// jobSlots fires 10,000 slots of 100 jobs, and kills the leader every 20 s.
func jobSlots(ctx context.Context, b *bench, d *dev) error {
	const jobs = 100
	file := filepath.Join(d.dir, "slots")
	body := fmt.Sprintf("every = \"1s\"\noverlap = \"allow\"\nhost { command = [\"sh\", \"-c\", \"echo $DEBVISOR_JOB@$DEBVISOR_SLOT >>%s\"] }",
		file)
	if err := b.applyJobs(ctx, d, "tick", jobs, body); err != nil {
		return err
	}
	for range 5 {
		settle(ctx, 20*time.Second)
		leader, err := d.leader(ctx)
		if err != nil {
			return err
		}
		pid, err := d.pid(leader.Name)
		if err != nil || syscall.Kill(pid, syscall.SIGKILL) != nil {
			return fmt.Errorf("kill the leader: %v", err)
		}
	}
	settle(ctx, 5*time.Second)
	if err := b.applyJobs(ctx, d, "tick", jobs, body+"\ndisabled = true"); err != nil {
		return err
	}
	states, err := d.settledJobs(ctx)
	if err != nil {
		return err
	}
	raw, _ := os.ReadFile(file) // if it is missing, every slot is wrong
	ran, results, slots, wrong := map[string]int{}, map[string]int{}, 0, 0
	for line := range strings.FieldsSeq(string(raw)) {
		ran[line]++
	}
	for _, s := range states {
		runs, err := d.client.JobRuns(ctx, s.Tenant, s.Name, api.JobHistoryMax)
		if err != nil {
			return err
		}
		wrong += s.Runs - len(runs)
		for i, run := range runs {
			times := ran[s.Name+"@"+run.Slot.Format(time.RFC3339)]
			if i > 0 && runs[i-1].Slot.Sub(run.Slot) != time.Second || times > 1 || run.State == api.RunDone && times == 0 {
				wrong++
			}
			slots, results[run.State] = slots+1, results[run.State]+1
		}
	}
	b.add(fmt.Sprintf("%d slots and 5 leader kills: slots without a record, or run twice", slots),
		fmt.Sprintf("%d (%d done, %d lost)", wrong, results[api.RunDone], results[api.RunLost]), "0", wrong == 0)
	return nil
}

// jobIdle compares the leader before and after 10,000 jobs that are not due.
func jobIdle(ctx context.Context, b *bench, d *dev) error {
	const window = 30 * time.Second
	leader, err := d.leader(ctx)
	if err != nil {
		return err
	}
	measure := func(rest time.Duration) (share float64, bytes int64, err error) {
		settle(ctx, rest)
		before, err := d.usage(leader.Name)
		if err != nil {
			return 0, 0, err
		}
		settle(ctx, window)
		after, err := d.usage(leader.Name)
		return 100 * (after.processor - before.processor).Seconds() / window.Seconds(), after.resident, err
	}
	emptyShare, emptyBytes, err := measure(5 * time.Second)
	if err != nil {
		return err
	}
	if err := b.applyJobs(ctx, d, "idle", 10_000, "cron = \"0 0 29 2 *\"\nhost { command = [\"true\"] }"); err != nil {
		return err
	}
	share, bytes, err := measure(130 * time.Second) // the Go runtime collects at least every two minutes
	if err != nil {
		return err
	}
	more := float64(bytes-emptyBytes) / float64(api.MiB)
	b.add("10,000 idle jobs, more CPU on the leader", fmt.Sprintf("%.2f %% of a core", share-emptyShare), "0.2 %", share-emptyShare <= 0.2)
	b.add("10,000 idle jobs, more resident memory on the leader", fmt.Sprintf("%.0f MiB", more), "30 MiB", more <= 30)
	return nil
}
