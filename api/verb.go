package api

import (
	"cmp"
	"slices"
	"time"
)

// Who carries out the tasks of a verb.
const (
	TaskAtLeader = "leader" // a loop of the leader
	TaskAtOwner  = "owner"  // the node that owns the VM
	TaskAtNode   = "node"   // the node that the argument "node" names
	TaskAtAny    = "any"    // that node, or where none is named one that the leader chooses
	TaskAtOther  = "other"  // a node that the leader chooses, another than the one that it is about
	TaskAtVolume = "volume" // the node that owns the VM which uses the volume, or that has the volume
)

// TaskVerb is what the tasks of one verb have in common. Code that treats tasks
// alike goes by it: the guard of task.submit, the leader's routing, the API.
type TaskVerb struct {
	Name     string
	Text     string        // what such a task is, in a sentence for people: the snapshot
	Kind     string        // of the object that a task is about; empty: about no single one
	At       string        // who carries it out
	Deadline time.Duration // of tasks that name none; 0: TaskDefaultDeadline
	Pause    time.Duration // before the second attempt, doubled with each further one; 0: a second, and never more than a minute

	Since       uint32        // cluster version that brings it; zero: that of the kind which declares it
	Attempts    int           // 0: TaskAttemptsMax
	DeadlineMax time.Duration // 0: TaskDeadlineMax
	Args        any           // a nil pointer to the type of the arguments, so that new fields in them wait for their cluster version
	SecretsOf   string        // a kind: the task's node may read the secrets that the row with the task's key refers to
}

// AttemptLimit is how often a task of the verb is tried.
func (v TaskVerb) AttemptLimit() int { return cmp.Or(v.Attempts, TaskAttemptsMax) }

// DeadlineLimit is the longest time that a task of the verb may be given.
func (v TaskVerb) DeadlineLimit() time.Duration { return cmp.Or(v.DeadlineMax, TaskDeadlineMax) }

// TaskVerbs lists every verb of tasks.
func TaskVerbs() []TaskVerb { return slices.Clone(taskVerbs) }

var taskVerbs = func() []TaskVerb {
	verbs := []TaskVerb{
		{Name: TaskRestart, Text: "the restart", Kind: KindVM, At: TaskAtOwner, Args: (*newRestartArgs)(nil)},
		{Name: TaskStop, Text: "the stop", Kind: KindVM, At: TaskAtOwner},
		{Name: TaskApply, Text: "the apply", At: TaskAtLeader},
		{Name: TaskMigrate, Text: "the migration", Kind: KindVM, At: TaskAtOwner, Deadline: MigrationDeadline,
			Args: (*MigrateArgs)(nil)},
		{Name: TaskDrain, Text: "the drain", Kind: KindNode, At: TaskAtLeader, Deadline: 12 * time.Hour, Args: (*DrainArgs)(nil)},
		{Name: TaskMoveVolume, Text: "the move", Kind: KindVolume, At: TaskAtVolume, Deadline: 12 * time.Hour,
			Args: (*VolumeMove)(nil)},
		{Name: TaskBalance, Text: "the rebalance", At: TaskAtLeader, Deadline: 12 * time.Hour, Args: (*BalanceArgs)(nil)},
		{Name: TaskSnapshot, Text: "the snapshot", Kind: KindVM, At: TaskAtOwner, Deadline: time.Hour,
			Args: (*SnapshotArgs)(nil)},
		{Name: TaskSnapshotRevert, Text: "the snapshot rollback", Kind: KindVM, At: TaskAtOwner, Deadline: time.Hour,
			Args: (*SnapshotRevertArgs)(nil)},
		{Name: TaskSnapshotDelete, Text: "the snapshot deletion", Kind: KindVM, At: TaskAtOwner, Deadline: time.Hour,
			Args: (*SnapshotDeleteArgs)(nil)},
		{Name: TaskFetch, Text: "the download", Kind: KindImage, At: TaskAtAny, Deadline: 12 * time.Hour},
		{Name: TaskTemplate, Text: "the image creation", Kind: KindVM, At: TaskAtOwner, Deadline: 6 * time.Hour,
			Args: (*TemplateArgs)(nil)},
		{Name: TaskDrill, Text: "the failover drill", Kind: KindVM, At: TaskAtOwner, Args: (*DrillArgs)(nil)},
		{Name: TaskFence, Text: "the fencing", Kind: KindVM, At: TaskAtAny, Args: (*FenceArgs)(nil)},
		{Name: TaskAdopt, Text: "the adoption", Kind: KindNode, At: TaskAtNode, Args: (*AdoptArgs)(nil)},
		{Name: TaskRenew, Text: "the certificate renewal", Kind: KindNode, At: TaskAtNode, Args: (*RenewArgs)(nil)},
		{Name: TaskShutdown, Text: "the shutdown", Kind: KindVM, At: TaskAtOwner, Since: 3, Args: (*ShutdownOptions)(nil)},
		updateVerb,
		fenceTestVerb,
		setUpPoolVerb, wipeDiskVerb,
		{Name: TaskStandbySync, Text: "the replication", Kind: KindVM, At: TaskAtLeader, Since: 3, Deadline: TaskDeadlineMax,
			Args: (*StandbySyncArgs)(nil)},
		{Name: TaskStandbyPromote, Text: "the promotion", Kind: KindVM, At: TaskAtLeader, Since: 3, Deadline: TaskDeadlineMax,
			Args: (*StandbyPromoteArgs)(nil)},
	}
	for _, d := range descriptors {
		verbs = append(verbs, d.verbs...)
	}
	return verbs
}()

// LookupTaskVerb finds a verb by its name.
func LookupTaskVerb(name string) (TaskVerb, bool) {
	for _, v := range taskVerbs {
		if v.Name == name {
			return v, true
		}
	}
	return TaskVerb{}, false
}

// TaskText is what a task of a verb is, in a sentence for people.
func TaskText(verb string) string {
	if v, known := LookupTaskVerb(verb); known {
		return v.Text
	}
	return verb // of another version
}

func taskVerbNames() []string {
	var names []string
	for _, v := range TaskVerbs() {
		names = append(names, v.Name)
	}
	return names
}
