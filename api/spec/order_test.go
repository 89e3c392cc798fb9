package spec_test

import (
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/lib/reference"
)

func takesSecret(f spec.Field) bool { return f.Secret || slices.ContainsFunc(f.Fields, takesSecret) }

func TestAKindIsAppliedAfterThoseThatItRefersTo(t *testing.T) {
	kinds := slices.DeleteFunc(api.Kinds(), func(k api.Kind) bool { return !k.UserEdits })
	needNotExist := []string{"rates.pools", "default_pool", "exclude_from_backup", "pools", "quota.pools.name", "backup_stores"}
	for i, kind := range kinds {
		needs := slices.Clone(reference.Fields(kind.Name))
		if slices.ContainsFunc(spec.Fields(kind.Name), takesSecret) {
			needs = append(needs, reference.Field{Path: "secret()", Kind: api.KindSecretStore})
		}
		for _, f := range needs {
			required := !f.Free && !slices.Contains(needNotExist, f.Path)
			if required && slices.ContainsFunc(kinds[i+1:], func(later api.Kind) bool { return later.Name == f.Kind }) {
				t.Errorf("%s comes before %s, which its %s refers to", kind.Name, f.Kind, f.Path)
			}
		}
	}
}
