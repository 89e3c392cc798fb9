package grpcd_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/grpcd"
	v1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

// TestWhatIsAnothersDoesNotExist asks every method about an object of another
// tenant, and about one that does not exist: code and text must be the same but
// for the name.
func TestWhatIsAnothersDoesNotExist(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	a := newAsker(t, s)
	conn := s.dial(s.key("dev", api.RoleDeveloper, "default"))
	compared := 0
	for _, m := range s.grpc.Methods() {
		d := a.methods[m.Name]
		name := d.Input().Fields().ByName("name")
		if m.Right.Scope != authz.ScopeTenant && m.Right.Kind != api.KindTask || name == nil || m.Right.Verb == authz.Create {
			continue
		}
		hidden := a.request(d, m.Right.Kind, "other")
		missing := a.request(d, m.Right.Kind, "other")
		was := hidden.Get(name).String()
		missing.Set(name, protoreflect.ValueOfString(strings.Repeat("z", len(was))))
		send := func(in *dynamicpb.Message) error {
			out := dynamicpb.NewMessage(d.Output())
			if !m.Stream {
				return conn.Invoke(s.ctx(), m.Name, in, out)
			}
			return a.first(conn, m, d, in)
		}
		got, want := send(hidden), send(missing)
		if text := strings.ReplaceAll(status.Convert(got).Message(), was, strings.Repeat("z", len(was))); status.Code(got) != status.Code(want) || text != status.Convert(want).Message() ||
			status.Code(got) != codes.NotFound {
			t.Errorf("%s about another's: %v\nabout none: %v", m.Name, got, want)
		}
		compared++
	}
	if compared < 17 {
		t.Fatalf("%d methods were compared", compared)
	}
}

func TestListsShowOnesOwn(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	newAsker(t, s)
	conn := s.dial(s.key("dev", api.RoleDeveloper, "default"))
	volumes, err := v1.NewStorageServiceClient(conn).ListVolumes(s.ctx(), &v1.ListVolumesRequest{Tenant: "*"})
	if err != nil || len(volumes.GetItems()) == 0 {
		t.Fatalf("got %v, %v", volumes, err)
	}
	for _, v := range volumes.GetItems() {
		if v.GetTenant() != "default" {
			t.Errorf("the list has %s/%s", v.GetTenant(), v.GetName())
		}
	}
	tasks, err := v1.NewTaskServiceClient(conn).ListTasks(s.ctx(), &v1.ListTasksRequest{})
	if err != nil || len(tasks.GetItems()) != 1 || tasks.GetItems()[0].GetTenant() != "default" {
		t.Fatalf("got %v, %v", tasks, err)
	}
	wantCode(t, second(v1.NewNodeServiceClient(conn).ListNodes(s.ctx(), &v1.ListNodesRequest{})), codes.PermissionDenied)
}

// TestAStreamEndsAfterItsLife: and the client is told to open it again.
func TestAStreamEndsAfterItsLife(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.grpc.SetLife(v1.NodeService_Heartbeat_FullMethodName, 500*time.Millisecond)
	beats, err := v1.NewNodeServiceClient(s.root()).Heartbeat(s.ctx(), &v1.HeartbeatRequest{Name: "node1"})
	for err == nil {
		_, err = beats.Recv()
	}
	if e := wantCode(t, err, codes.Unavailable); e.GetNext() != "try again" {
		t.Fatalf("got %v", err)
	}
}

// TestStreamsAreBounded: strangers who hold all streams of health leave those of
// others alone.
func TestStreamsAreBounded(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	refusedAt := 0
	for range 3 { // a connection has 250 streams
		health := healthv1.NewHealthClient(s.dial(""))
		for range 100 {
			watch, err := health.Watch(s.ctx(), &healthv1.HealthCheckRequest{})
			if err != nil {
				t.Fatal(err)
			}
			if _, err = watch.Recv(); err != nil {
				if status.Code(err) != codes.ResourceExhausted {
					t.Fatalf("got %v", err)
				}
				refusedAt++
			}
		}
	}
	if refusedAt != 300-grpcd.HealthStreamsMax {
		t.Errorf("%d of 300 streams were refused, want %d", refusedAt, 300-grpcd.HealthStreamsMax)
	}
	beats, err := v1.NewNodeServiceClient(s.root()).Heartbeat(s.ctx(), &v1.HeartbeatRequest{Name: "node1"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := beats.Recv(); err != nil {
		t.Errorf("somebody with a key: %v", err)
	}
}
