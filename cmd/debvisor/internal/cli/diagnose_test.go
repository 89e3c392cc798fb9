//go:build linux

package cli

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

func (u *user) diagnosesWithoutAModel(t *testing.T) {
	u.says("diagnose cluster -o json", `"cluster"`, `"facts"`)
	var d api.Diagnosis
	decodeJSON(t, u.must("diagnose vm/web --model -o json"), &d)
	if len(d.Facts) == 0 || d.Model.Error == "" {
		t.Errorf("without a model: got %+v", d)
	}
}
