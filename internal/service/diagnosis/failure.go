package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/redact"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/job"
)

// taskWaitNormal is how long a task may be pending without being worth a fact.
const taskWaitNormal = 10 * time.Second

// exitNotFound is the exit code of a shell, and of an agent, for a missing program.
const exitNotFound = 127

// conditions lists those of an object that are not ok. Most judges visit their whole kind, so they are asked only once.
func (q *inquiry) conditions(s *subject) (out []*service.Condition) {
	only := ""
	if s.kind == api.KindVM || s.kind == api.KindJob {
		only = s.key
	}
	all, known := q.judged[s.kind+"/"+only]
	if !known && q.caller.Services().Judges(s.kind) {
		all = q.caller.Services().ConditionsOf(q.evidence, s.kind, only)
		q.judged[s.kind+"/"+only] = all
	}
	for _, c := range all {
		node := c.Labels["node"]
		elsewhere := s != q.main && node != "" && len(q.nodes) > 0 && !slices.Contains(q.nodes, node)
		if c.State != api.ConditionOK && !c.NotSetUp && c.Key() == s.key && !elsewhere && c.VisibleTo(q.caller) {
			out = append(out, c)
		}
	}
	return out[:min(len(out), factsMax)]
}

func (q *inquiry) conditionFact(s *subject, c *service.Condition) api.DiagnosisFact {
	c = c.ShownTo(q.caller)
	f := about(api.FactFailure, s, "%s", c.Reason)
	f.Time = c.ObservedAt
	f.Next = c.Next
	f.Manual = c.Advice.Manual
	if c.State == api.ConditionUnknown {
		f.Type = api.FactState
	}
	if c.Reveals != "" {
		f.Sources = append(f.Sources, listOf(c.Reveals, c.OwningTenant()))
	}
	if advised := c.Advised(); advised.Key != "" && c.Kind != advised.Kind {
		f.Sources = append(f.Sources, q.lookup(advised.Kind, advised.Key).source(""))
	}
	for _, named := range c.Names {
		f.Sources = append(f.Sources, q.lookup(named.Kind, named.Key).source(""))
	}
	if c.State == api.ConditionFailing && mayQuote(s, c.Code, c.Labels) {
		f.Redacted = fmt.Sprintf("%s: %s", s, api.LookupConditionCode(c.Code).Description)
	}
	return f
}

// mayQuote reports whether a reason may quote the output of a command, or name a user who no longer exists.
func mayQuote(s *subject, code string, labels map[string]string) bool {
	if j, ok := s.object.(*api.Job); ok && j.Work().Plugin() != "" {
		return true
	}
	return code == api.EventBackupFailed && labels["check"] == api.CheckRestoreTest ||
		slices.Contains([]string{api.EventOwnerMissing, api.EventHostConfigFailed, api.EventPluginFailed, api.EventFailoverFailed}, code)
}

// symptom adds a failure of the diagnosed object. The first one is the problem, and since is its onset if that is known.
func (q *inquiry) symptom(f api.DiagnosisFact, since time.Time) {
	score := scoreDetail
	if q.problem == "" {
		score = scoreSymptom
	}
	if !q.add(score, f) {
		return
	}
	q.learn(f.Text)
	if q.problem == "" {
		q.problem = shorten(redact.URLs(f.Text), textBytesMax)
		q.onset = cmp.Or(q.onset, since)
	}
}

// isOutage reports whether a condition says that a VM or a node is down.
func isOutage(c *service.Condition) bool {
	return (c.Code == api.EventVMDown || c.Code == api.EventNodeDown) && (c.State == api.ConditionFailing || c.CausedBy != "")
}

// addClusterFailures lists the worst failures of all objects, if the cluster is diagnosed.
func (q *inquiry) addClusterFailures() {
	if q.main.kind != authz.KindCluster {
		return
	}
	score := scoreAffected
	if q.problem == "" {
		score = scoreDetail
	}
	count := 0
	for _, c := range q.caller.Services().Conditions(q.evidence) {
		if c.State != api.ConditionFailing || !c.VisibleTo(q.caller) {
			continue
		}
		if count < factsMax {
			q.add(score-count, q.conditionFact(q.lookup(c.Kind, c.Key()), c))
		}
		count++
	}
	if q.problem == "" && count > 0 {
		q.problem = fmt.Sprintf("%s has failing conditions (%d); list them all with: debvisor health", q.main, count)
	}
}

func (q *inquiry) addSymptoms() {
	conditions := q.conditions(q.main)
	if at := slices.IndexFunc(conditions, isOutage); at > 0 {
		conditions = slices.Concat(conditions[at:at+1], conditions[:at], conditions[at+1:])
	}
	if q.alert != nil {
		q.addAlert(conditions)
	}
	for _, c := range conditions {
		byOther := q.markCause(q.main, c)
		if c.State == api.ConditionUnknown && c.CausedBy != "" && !byOther && q.problem != "" { // e.g. the missing reports of a dead node
			continue
		}
		if c.State == api.ConditionFailing || c.CausedBy != "" && !c.Superseded || c.Waiting {
			q.learn(c.Code)
			q.symptom(q.conditionFact(q.main, c), q.failingSince(c))
		} else {
			q.add(scoreBackground, q.conditionFact(q.main, c))
		}
	}
	switch o := q.main.object.(type) {
	case *api.Job:
		q.addRuns(o)
	case *api.JobRun:
		if api.RunEnded(o.State) && o.State != api.RunDone {
			q.symptom(runFact(q.main, job.Shared(q.view, o)), o.EndedAt)
		}
	case *api.Task:
		if o.Error != nil {
			q.symptom(q.taskFact(q.main, o), o.EndedAt)
		}
	}
	for _, f := range slices.Concat(q.obstacles(q.main), q.failedTasks(q.main)) {
		q.symptom(f, f.Time)
	}
}

func (q *inquiry) failingSince(c *service.Condition) time.Time {
	if vm, ok := q.main.object.(*api.VM); ok && c.Code == api.EventVMDown && c.CausedBy == "" {
		// After a later edit the instance may stay as it is, although the edit keeps the VM down.
		if i := fsm.Instances.Get(q.view, vm.ID); i != nil && i.State != api.InstanceStopped {
			return i.ModifiedAt
		}
	}
	return time.Time{}
}

// addAlert makes the alert's condition the problem, or else the alert itself.
func (q *inquiry) addAlert(conditions []*service.Condition) {
	a := q.alert
	q.onset = a.StartedAt
	for _, rule := range fsm.AllAlertRules(q.view) {
		if rule.Name == a.Rule && rule.Modified < a.Created {
			q.onset = a.StartedAt.Add(-rule.For)
		}
	}
	q.learn(a.Metric)
	for _, c := range conditions {
		if a.State == api.AlertFiring && c.State == api.ConditionFailing && c.Code == a.Labels["event"] && api.MatchLabels(a.Labels, c.Labels) {
			q.symptom(q.conditionFact(q.main, c), q.onset)
			return
		}
	}
	state := "is firing"
	if a.State != api.AlertFiring {
		state = "resolved at " + service.TimeText(a.ResolvedAt)
	}
	f := about(api.FactFailure, q.lookup(api.KindAlert, a.Name), "alert %s %s", a.Rule, state)
	if mayQuote(q.main, a.Labels["event"], a.Labels) {
		f.Redacted = f.Text
	}
	f.Text += ": " + a.Summary
	f.Time = a.StartedAt
	q.symptom(f, q.onset)
}

func (q *inquiry) markCause(s *subject, c *service.Condition) (other bool) {
	kind, key, found := strings.Cut(c.CausedBy, "/")
	if !found {
		return false
	}
	if !strings.Contains(key, "/") {
		key = keyOf(kind, c.Tenant, key)
	}
	cause := q.relate(s, kind, key, false)
	cause.cause = cause.cause || cause != s && (s == q.main || s.cause)
	return cause != s
}

func lastEnded(runs []*api.JobRun) *api.JobRun {
	if i := slices.IndexFunc(runs, func(r *api.JobRun) bool { return api.RunEnded(r.State) }); i >= 0 {
		return runs[i]
	}
	return nil
}

func runFact(s *subject, run *api.JobRun) api.DiagnosisFact {
	f := about(api.FactFailure, s, "%s: %s", s, job.RunText(run))
	f.Redacted = fmt.Sprintf("%s: run %d has the state %s", s, run.Number, run.State)
	f.Time = run.EndedAt
	f.Next = fmt.Sprintf("debvisor job status %s --run %d%s", run.Job, run.Number, service.TenantFlag(run.Tenant))
	return f
}

// addRuns places the onset between the last success and the first failure after it.
func (q *inquiry) addRuns(j *api.Job) {
	runs := fsm.RunsOf(q.view, j)
	if len(runs) > 0 && runs[0].State == api.RunPending {
		if waiting := job.Explained(q.view, runs[0], q.evidence.Now); waiting.Reason != "" {
			q.symptom(runFact(q.main, waiting), time.Time{})
		}
	}
	last := lastEnded(runs)
	if last == nil || last.State == api.RunDone {
		return
	}
	q.symptom(runFact(q.main, job.Shared(q.view, last)), last.EndedAt)
	if last.Exit == exitNotFound {
		q.add(scoreDetail, about(api.FactState, q.main, "exit code %d usually means that the command was not found", exitNotFound))
	}
	for _, run := range runs {
		if run.State == api.RunDone {
			q.lastGood = run.StartedAt
			f := about(api.FactState, q.main, "%s last succeeded in run %d", q.main, run.Number)
			f.Time = run.EndedAt
			q.add(scoreAffected, f)
			return
		}
		if run.Reason == last.Reason && api.RunEnded(run.State) {
			q.onset = run.EndedAt
		}
	}
}

// failedTasks describes the newest task of each verb, if it failed or is stuck.
func (q *inquiry) failedTasks(s *subject) (facts []api.DiagnosisFact) {
	tasks := slices.SortedFunc(fsm.Tasks.By(q.view, "object", s.kind+"/"+s.key), func(a, b *api.Task) int {
		return cmp.Compare(b.Created, a.Created)
	})
	seen := map[string]bool{}
	for _, t := range tasks {
		if seen[t.Verb] || s.object == nil || t.Created < s.object.Head().Created {
			continue
		}
		seen[t.Verb] = true
		stuck := t.State == api.TaskPending && (t.Error != nil || q.evidence.Now.Sub(t.CreatedAt) > taskWaitNormal)
		if stuck || t.State == api.TaskFailed && q.recent(t.EndedAt) {
			facts = append(facts, q.taskFact(s, t))
		}
	}
	return facts
}

func (q *inquiry) taskFact(s *subject, t *api.Task) api.DiagnosisFact {
	state := "is " + t.State
	if t.State == api.TaskFailed {
		state = "failed"
	}
	f := about(api.FactFailure, s, "%s: %s %s%s", s, api.TaskText(t.Verb), state, service.OnNode(t.Node))
	if strings.Contains(t.Verb, "test") || s.kind == api.KindJob || s.kind == api.KindPlugin { // their errors may quote output
		f.Redacted = f.Text
	}
	if t.Error != nil && len(t.Error.Objects) > 0 { // a diagnosis may be stored for other readers
		f.Text += "; see: debvisor task show " + t.Name
	} else if t.Error != nil {
		f.Text += ": " + api.Reword(t.Error.Message)
	}
	if past, ok := service.Backend[Past](q.caller); ok {
		f.Text += past.Waits(q.view, t)
	}
	f.Sources[0] = s.source(authz.History) // as for why
	f.Time = t.ModifiedAt
	f.Next = "debvisor task show " + t.Name
	return f
}

// addRelatedFailures ranks a dependency's failure above the symptom if it can explain it.
func (q *inquiry) addRelatedFailures() {
	var explanations []string
	for i := 1; i < len(q.subjects); i++ { // causes are appended
		s := q.subjects[i]
		if s.neighbor && !(s.kind == api.KindNode && q.mentions(s.key+" quorum")) || !q.sees(s) {
			continue
		}
		for _, c := range q.conditions(s) {
			if c.State != api.ConditionFailing {
				continue
			}
			score := q.failureScore(s, c)
			if q.add(score, q.conditionFact(s, c)) && score > scoreSymptom {
				explanations = append(explanations, c.Reason)
			}
		}
		for _, f := range q.obstacles(s) {
			score := q.scoreIf(s.name()+" "+s.kind, scoreLikely, scorePossible)
			if q.add(score, f) && score > scoreSymptom {
				explanations = append(explanations, f.Text)
			}
		}
		for _, f := range q.failedTasks(s) {
			q.add(q.scoreIf(s.name(), scorePossible, scoreBackground), f)
		}
	}
	q.learn(strings.Join(explanations, " "))
}

func (q *inquiry) failureScore(s *subject, c *service.Condition) int {
	critical := c.Severity == api.SeverityCritical
	// Other warnings of a node, such as an expiring certificate, seldom harm its guests.
	harmful := critical || s.kind != api.KindNode && s.kind != authz.KindCluster || c.Code == api.EventNodeUnhealthy ||
		q.mentions(strings.TrimSuffix(c.Code, "_failed"))
	switch {
	case q.markCause(s, c):
		return scorePossible
	case !harmful || c.CausedBy != "" || c.Superseded:
		return scoreAffected
	case s.cause:
		return scoreCause
	case s.kind == api.KindHostConfig && s.distance > 1: // a node reverts a version that fails
		return scoreBackground
	case s.kind == api.KindBackupPolicy && c.Code != api.EventBackupPolicyIdle: // it only sums up its VMs
		return scoreAffected
	case critical && (q.problem == "" || len(q.nodes) <= 1) || q.mentions(s.name()):
		return scoreLikely
	case critical:
		return scoreDetail
	}
	return scorePossible
}
