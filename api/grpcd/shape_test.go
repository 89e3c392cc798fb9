package grpcd_test

import (
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/debvisor/debvisor/api"
	v1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

// TestMessagesHaveEveryField compares the messages with the objects that they
// show: a field that is added to an object and forgotten in the .proto file would
// be dropped without a word.
func TestMessagesHaveEveryField(t *testing.T) {
	t.Parallel()
	for message, object := range map[proto.Message]any{
		&v1.VM{}: api.VM{}, &v1.StopVMResponse{}: api.Action{},
		&v1.Node{}: api.Node{}, &v1.Task{}: api.Task{}, &v1.Volume{}: api.Volume{}, &v1.Snapshot{}: api.Snapshot{}, &v1.Replica{}: api.Replica{},
		&v1.Plan{}: api.Plan{}, &v1.Error{}: api.Error{}, &v1.PruneSnapshotsRequest{}: api.SnapshotPrune{}, &v1.PruneSnapshotsResponse{}: api.Pruned{},
		&v1.MigrateVMRequest{}: api.MigrateArgs{}, &v1.PrepareMigrationRequest{}: api.MigrateArgs{}, &v1.DrainNodeRequest{}: api.DrainArgs{},
		&v1.CreateTemplateRequest{}: api.TemplateArgs{}, &v1.SnapshotSpec{}: struct {
			Name        string `json:"name"`
			Memory      bool   `json:"memory"`
			Quiesce     bool   `json:"quiesce"`
			Description string `json:"description"`
		}{},
	} {
		sameFields(t, message.ProtoReflect().Descriptor(), reflect.TypeOf(object))
	}
}

func sameFields(t *testing.T, d protoreflect.MessageDescriptor, object reflect.Type) {
	t.Helper()
	for i := range object.NumField() {
		field := object.Field(i)
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Anonymous {
			sameFields(t, d, field.Type)
			continue
		}
		if name == "deleted_pool" || name == "-" { // the API hides it
			continue
		}
		if name == "host_networks" { // no gRPC method changes one
			continue
		}
		got := d.Fields().ByName(protoreflect.Name(name))
		if got == nil {
			t.Errorf("%s has no field %s", d.Name(), name)
			continue
		}
		inner := field.Type
		for inner.Kind() == reflect.Pointer || inner.Kind() == reflect.Slice {
			inner = inner.Elem()
		}
		if message := got.Message(); message != nil && !got.IsMap() && message.ParentFile().Package() == "debvisor.v1" && message != d {
			sameFields(t, message, inner)
		}
	}
}
