package httpd

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// unresolvedFor is how long a failed task counts as unresolved.
const unresolvedFor = 24 * time.Hour

// kindFilter applies the parameters that only the list of one kind has.
type kindFilter func(*fsm.View, api.Object) bool

// filterFor returns nil if the request has none of these parameters.
func (in *listInput) filterFor(kind string) (kindFilter, error) {
	ofTasks := in.Object != "" || in.Verb != "" || in.Unresolved
	ofBackups := len(in.VMID) > 0
	switch {
	case !ofTasks && !ofBackups:
		return nil, nil
	case ofTasks && kind != api.KindTask:
		return nil, api.Errorf(api.CodeInvalid, "the parameters object, verb and unresolved apply only to tasks")
	case ofBackups && kind != api.KindBackup:
		return nil, api.Invalid("vm_id", "applies only to backups")
	case in.At != 0:
		return nil, api.Invalid("at", "cannot be combined with the filters of this kind").Allow("tenant, label and search")
	}
	return in.matches, nil
}

func (in *listInput) matches(view *fsm.View, object api.Object) bool {
	switch o := object.(type) {
	case *api.Backup:
		return slices.Contains(in.VMID, o.VMID)
	case *api.Task:
		return (in.Object == "" || in.Object == o.Kind+"/"+o.Object) && (in.Verb == "" || in.Verb == o.Verb) &&
			(!in.Unresolved || unresolved(view, o))
	}
	return false
}

func unresolved(view *fsm.View, t *api.Task) bool {
	if t.State != api.TaskFailed || view.Time().Sub(t.EndedAt) >= unresolvedFor {
		return !t.Ended()
	}
	for retry := range fsm.Tasks.By(view, "object", t.Kind+"/"+t.Object) {
		if retry.Created > t.Created && retry.State == api.TaskDone && retry.Verb == t.Verb && slices.Equal(retry.Args, t.Args) {
			return false
		}
	}
	return true
}
