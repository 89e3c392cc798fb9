package spec

import (
	"reflect"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestABlockFollowsFromItsStruct(t *testing.T) {
	t.Parallel()
	type step struct {
		Name string   `json:"name" hcl:"label"`
		Argv []string `json:"argv"`
	}
	type widget struct {
		api.Meta
		SizeBytes int64             `json:"size_bytes,omitzero"`
		Every     time.Duration     `json:"every_ns"`
		Retries   *int              `json:"retries"`
		Env       map[string]string `json:"env"`
		Token     string            `json:"token" hcl:"secret"`
		State     string            `json:"state" hcl:"-"`
		Steps     []step            `json:"steps" hcl:"step"`
	}
	var got block
	derive(&got, reflect.TypeFor[widget]())
	want := block{
		attrs: []attribute{
			{name: "size", field: "size_bytes", shape: size}, {name: "every", field: "every_ns", shape: duration},
			{name: "retries", field: "retries", shape: integer}, {name: "env", field: "env", shape: labels},
			{name: "token", field: "token", reference: "token"},
		},
		blocks: []block{{name: "step", field: "steps", label: "name", many: true,
			attrs: []attribute{{name: "argv", field: "argv", shape: texts}}}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestMergeLeavesTheDesiredObjectOfEveryKindAlone(t *testing.T) {
	t.Parallel()
	for kind := range kindBlocks() {
		desired, current := NewObject(kind), NewObject(kind)
		current.Head().Modified = 7
		if merged := Merge(desired, current); merged.Head().Modified != 7 || desired.Head().Modified != 0 {
			t.Errorf("%s: merged has revision %d, desired %d", kind, merged.Head().Modified, desired.Head().Modified)
		}
	}
}
