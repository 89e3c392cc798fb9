package spec_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func TestAJobIsWrittenAsItWasRead(t *testing.T) {
	t.Parallel()
	job := mustParse(t, `job "a" {
		at = "2030-01-31T23:00:00+01:00"
		host {
			command = ["echo", "", "$${x}"]
			env     = { TOKEN = secret("db/dump"), Port = 5432, EMPTY = "" }
		}
	}`).Objects[0].Value.(*api.Job)
	want := &api.JobHost{Command: []string{"echo", "", "${x}"}, Env: map[string]string{"Port": "5432", "EMPTY": ""},
		EnvSecrets: map[string]string{"TOKEN": "db.dump"}}
	if diff := cmp.Diff(want, job.Host); diff != "" || job.At.UTC().Hour() != 22 {
		t.Errorf("at %v: %s", job.At, diff)
	}
	written, err := spec.Format(api.KindJob, job)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(job, mustParse(t, string(written)).Objects[0].Value.(*api.Job)); diff != "" {
		t.Errorf("%s\n%s", written, diff)
	}
}
