package service_test

import (
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
)

func created(kind, key, row string) api.Change {
	return api.Change{Kind: kind, Key: key, After: []byte(row)}
}
func deleted(kind, key, row string) api.Change {
	return api.Change{Kind: kind, Key: key, Before: []byte(row)}
}

func TestSubjectsAreTheObjectsThatWereActedOn(t *testing.T) {
	t.Parallel()
	web := api.Subject{Kind: "vm", Key: "acme/web", Name: "web"}
	gone := web
	gone.Action = "delete"
	item := `{"tenant":"acme","kind":"vm","of":"web"}`
	disk := `{"tenant":"acme","kind":"volume","of":"web-root","with":"web.vm.4"}`
	screenshot := api.Access{Kind: "vm", Object: "acme/web", Verb: "console", Reason: "screenshot"}
	for name, c := range map[string]struct {
		record api.Record
		want   api.Subject
	}{
		"a deletion": {api.Record{Op: "vm.delete", Changes: []api.Change{created("trash", "acme/web.vm.4", item),
			deleted("volume", "acme/web-root", `{"owner_vm":"1"}`), deleted("vm", "acme/web", `{"id":"1"}`)}}, gone},
		"a purge": {api.Record{Op: "trash.purge", Changes: []api.Change{deleted("trash", "acme/web-root.volume.4", disk),
			deleted("trash", "acme/web.vm.4", item)}}, web},
		"a refusal": {api.Record{Op: "vm.delete", Code: api.CodeConflict, Message: "vm/acme/web protected"}, web},
		"a password": {api.Record{Op: "credential.password", Changes: []api.Change{deleted("session", "s-1", `{"user":"ada"}`),
			created("credential", "ada", `{}`)}}, api.Subject{Kind: "user", Key: "ada", Name: "ada"}},
		"a secret": {api.Record{Op: "secret.store", Changes: []api.Change{created("sealed_secret", "x", `{}`),
			created("secret", "acme/db.root", `{}`)}}, api.Subject{Kind: "secret", Key: "acme/db.root", Name: "db/root", Action: "create"}},
		"a screenshot": {api.Record{Access: &api.Accesses{Items: []api.Access{screenshot}}},
			api.Subject{Kind: "vm", Key: "acme/web", Name: "web", Action: "screenshot"}},
	} {
		if got := service.Subjects(&c.record); !slices.Equal(got, []api.Subject{c.want}) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestSubjectsRevealNoHiddenName(t *testing.T) {
	t.Parallel()
	rename := api.Record{Op: "vm.rename", Changes: []api.Change{created("volume", "acme/disk", `{}`),
		created("vm", "acme/web", `{"id":"1"}`), deleted("vm", "acme/hidden", `{"id":"1"}`)}}
	if got := service.VisibleSubjects(&rename, rename.Changes[:1]); got != nil {
		t.Errorf("without the VM: %+v", got)
	}
	if got := service.VisibleSubjects(&rename, rename.Changes[:2]); len(got) != 1 || got[0].FormerName != "" {
		t.Errorf("without its former name: %+v", got)
	}
}
