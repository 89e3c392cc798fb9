package fsm_test

import (
	"bytes"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

func TestAReportForAnOlderClusterHasOnlyTheTextsOfItsError(t *testing.T) {
	t.Parallel()
	report := func(detail *api.Error) fsm.TaskReport {
		return fsm.TaskReport{Name: "task", Error: &api.Error{Details: []*api.Error{detail}}}
	}
	texts := api.Invalid("mac", "is taken").Do("wait; see: debvisor vm list")
	full := api.Invalid("mac", "is taken").Do("wait[[; see: %s]]", cmdline.New("vm list")).
		Naming(api.KindVM, "default/db").Unless("force", "wait")
	for _, command := range []fsm.Command[fsm.TaskReport]{fsm.FinishTask, fsm.ReleaseTask} {
		entry := command.Entry(report(full))
		if got := entry.ForVersion(fsm.Version5 - 1).Body; !bytes.Equal(got, command.Entry(report(texts)).Body) {
			t.Errorf("version 4 gets %s", got)
		}
		if got := entry.ForVersion(fsm.Version5).Body; !bytes.Contains(got, []byte("vm/default/db")) {
			t.Errorf("version 5 gets %s", got)
		}
	}
}
