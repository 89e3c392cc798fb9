//go:build linux

package cli

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAJobEditChangesOnlyWhatWasGiven(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir(), "--host-commands")
	u.must("secret put db/key --file " + writeIn(t, t.TempDir(), "value", "hunter2-hunter2"))
	schedule := func(name, args string) (job api.Job) {
		decodeJSON(t, u.must("job schedule -o json "+name+" "+args), &job)
		job.Meta = api.Meta{Labels: job.Labels}
		return job
	}
	const guest = "--vms app=db --env A=1 --secret-env B=db/key --parallel 2 "
	const host = "--nodes rack=4 --on each --user nobody --env A=1 "
	const action = "--action snapshot --arg quiesce=true --parallel 1 "
	for i, c := range []struct{ before, edit, want string }{
		{guest + "-- old", "-- new", guest + "-- new"},
		{host + "-- old", "-- new", host + "-- new"},
		{host + "--label a=1 -- old", "--label b=2 --env C=3", host + "--label a=1,b=2 --env C=3 -- old"},
		{guest + "-- old", "--env= --env B=2", "--vms app=db --env B=2 --parallel 2 -- old"},
		{guest + "-- old", "--on one -- new", "--on one -- new"},
		{host + "-- old", "--vms app=db -- new", "--vms app=db -- new"},
		{action + "--vms a=1", "--action snapshot --vms b=2", action + "--vms b=2"},
		{action + "--vms a=1", "--action stop", "--action stop --vms a=1 --parallel 1"},
	} {
		name := fmt.Sprint("job", i)
		schedule(name, c.before)
		got := schedule(name, c.edit)
		if want := schedule(name+"-want", c.want); !reflect.DeepEqual(got, want) {
			t.Errorf("%s, then %s: got %v %+v %+v %+v", c.before, c.edit, got.Labels, got.Host, got.Guest, got.Action)
		}
	}
	u.failsWith(statusUsage, "job schedule job0 --user app -- id", "--user")
	u.failsWith(statusUsage, "job schedule job0 --nodes= -- id", "--nodes")
	u.failsWith(statusUsage, "job schedule new --nodes= --on each -- id", "--nodes")
	u.failsWith(statusUsage, "job schedule job0 --vms= -- id", "--vms")
	u.failsWith(statusUsage, "job schedule job7 -- id", "--vms")
}
