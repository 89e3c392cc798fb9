package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	diskCPUGoal   = 3.0
	diskPauseGoal = 2.0
	diskIdleTime  = 3 * time.Second
)

// diskRow is one operation on the VM db. Its commands may name $DIR, the node $STANDBY, and the node $THIRD, which has no copy of the VM.
type diskRow struct {
	name    string
	stopped bool
	before  []string
	guest   func(*sizedVM) error
	command string // the one that is measured
	after   []string
}

func diskRows() []diskRow {
	const (
		backup       = "backup create db --store vault"
		round        = "standby sync db"
		toStandby    = "vm migrate db --copy-storage --to $STANDBY"
		toThird      = "vm migrate db --copy-storage --to $THIRD"
		snapshot     = "vm snapshot create db one"
		move         = "volume move db-root --pool second"
		stop         = "vm stop db --force"
		snapshotGone = "vm snapshot delete db one --yes"
	)
	copyGone := []string{"vm delete copy --purge --yes"}
	moveBack := []string{stop, "volume move db-root --pool local"} // this drops the empty qcow2 tables that a row has left
	change := (*sizedVM).change
	discard := (*sizedVM).discardFreeSpace
	return []diskRow{
		{name: "backup-full", command: "backup create db --store empty"},
		{name: "backup-incremental", guest: change, command: backup},
		{name: "backup-verify", command: "backup verify first"},
		{name: "restore", command: "backup restore first --name copy", after: copyGone},
		{name: "standby-round", guest: change, command: round},
		{name: "standby-verify", command: "backup-store scrub standby-$STANDBY"},
		{name: "live-standby", guest: change, command: toStandby},
		{name: "live-full", command: toThird},
		{name: "move-running", command: move, after: moveBack},
		{name: "snapshot", command: snapshot, after: []string{snapshotGone}},
		{name: "rollback", before: []string{snapshot}, command: "vm snapshot revert db one --safety=false --yes",
			after: []string{snapshotGone}},
		{name: "migrate-stopped", stopped: true, command: toThird},
		{name: "move-stopped", stopped: true, command: move, after: moveBack},
		{name: "clone", stopped: true, command: "vm clone db copy", after: copyGone},
		{name: "export", stopped: true, command: "vm export db --out $DIR/export"},
		{name: "import", stopped: true, before: []string{"vm export db --out $DIR/import"},
			command: "vm import $DIR/import --name copy", after: copyGone},
		{name: "volume-import", stopped: true, command: "volume import raw --file $DIR/" + referenceFile + " --node node1"},
		{name: "discard-backup", before: []string{backup}, guest: discard, command: backup},
		{name: "live-discard", before: []string{round}, guest: discard, command: toStandby},
		{name: "discard-move", stopped: true, guest: discard, command: move, after: moveBack},
		{name: "grow", command: "volume grow db-root --size +1GiB"},
		{name: "live-shared", before: []string{"vm set db --no-standby", stop, "volume move db-root --pool everywhere", backup},
			command: "vm migrate db --to $THIRD"},
	}
}

func (r diskRow) live() bool { return strings.HasPrefix(r.name, "live-") }

// diskCost is the result of a row.
type diskCost struct{ cpu, wall, pause time.Duration }

// diskSizes runs each disk operation on a disk of 2 GiB and on one of 2 TiB. Both hold the same amount of data, and each has a cluster
// of its own.
func diskSizes(ctx context.Context, b *bench) error {
	rows, err := selectDiskRows(b.diskRows)
	if err != nil {
		return err
	}
	small, err := b.diskCosts(ctx, 2*api.GiB, rows)
	if err != nil || len(small) == 0 {
		return err
	}
	large, err := b.diskCosts(ctx, 2*api.TiB, rows)
	compare := func(figure string, large, small time.Duration, goal float64) {
		ratio := float64(large) / float64(small)
		measured := fmt.Sprintf("%.2f (%d ms to %d ms)", ratio, large.Milliseconds(), small.Milliseconds())
		b.add(figure+", 2 TiB to 2 GiB", measured, fmt.Sprintf("at most %.0f", goal), ratio <= goal)
	}
	for i := range large {
		compare(rows[i].name+": CPU", large[i].cpu, small[i].cpu, diskCPUGoal)
		if rows[i].live() {
			compare(rows[i].name+": pause", large[i].pause, small[i].pause, diskPauseGoal)
		}
	}
	return err
}

func selectDiskRows(list string) (rows []diskRow, _ error) {
	wanted := strings.Split(list, ",")
	var names []string
	for _, r := range diskRows() {
		names = append(names, r.name)
		if list == "" || slices.Contains(wanted, r.name) {
			rows = append(rows, r)
		}
	}
	if list != "" && len(rows) != len(wanted) {
		return nil, fmt.Errorf("-rows %s: choose from %s", list, strings.Join(names, ","))
	}
	return rows, nil
}

// diskCosts returns the results of the rows up to the first one that fails.
func (b *bench) diskCosts(ctx context.Context, sizeBytes int64, rows []diskRow) (costs []diskCost, _ error) {
	size := api.FormatSize(sizeBytes)
	err := b.withSizedVM(ctx, sizeBytes, func(ctx context.Context, v *sizedVM) error {
		idle, err := costOfWaiting(diskIdleTime)
		if err != nil {
			return err
		}
		b.add("CPU of the idle cluster, "+size, fmt.Sprintf("%.0f ms a second", 1000*idle.cpu.Seconds()/idle.wall.Seconds()), "", true)
		for _, r := range rows {
			c, err := v.measureRow(ctx, r)
			if err != nil {
				return fmt.Errorf("%s at %s: %w", r.name, size, errors.Join(err, context.Cause(ctx)))
			}
			fmt.Printf("  %s at %s: %v of CPU in %v, pause %v\n", r.name, size, c.cpu, c.wall.Round(time.Millisecond), c.pause)
			costs = append(costs, c)
		}
		return v.checkBytes(ctx)
	})
	return costs, err
}

func (v *sizedVM) measureRow(ctx context.Context, r diskRow) (c diskCost, _ error) {
	if err := v.run(ctx, r.before...); err != nil {
		return c, err
	}
	if r.guest != nil {
		if err := v.setPower(ctx, true); err != nil {
			return c, err
		}
		if err := r.guest(v); err != nil {
			return c, err
		}
	}
	if err := v.setPower(ctx, !r.stopped); err != nil {
		return c, err
	}
	for len(v.events) > 0 {
		<-v.events
	}
	from := v.vmAt
	c, err := costOfTree(func() error { return v.run(ctx, r.command) })
	if err != nil {
		return c, err
	}
	if r.live() {
		c.pause, err = v.awaitPause(ctx, v.vm, from, v.vmAt)
		if err != nil {
			return c, err
		}
	}
	return c, v.run(ctx, r.after...)
}
