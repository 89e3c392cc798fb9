package grpcd_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/debvisor/debvisor/api"
	v1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
	"github.com/debvisor/debvisor/fsm"
)

// wantCode fails unless err is a status of that code, and returns its detail.
func wantCode(t *testing.T, err error, want codes.Code) *v1.Error {
	t.Helper()
	if got := status.Code(err); got != want {
		t.Fatalf("got %v (%v), want %v", got, err, want)
	}
	for _, d := range status.Convert(err).Details() {
		if e, ok := d.(*v1.Error); ok {
			return e
		}
	}
	t.Fatalf("%v has no detail", err)
	return nil
}

func TestNodesAreListedAndShown(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	nodes := v1.NewNodeServiceClient(s.root())
	var header metadata.MD
	list, err := nodes.ListNodes(s.ctx(), &v1.ListNodesRequest{Limit: 10}, grpc.Header(&header))
	if err != nil {
		t.Fatal(err)
	}
	if len(list.GetItems()) != 1 || list.GetItems()[0].GetName() != "node1" || list.GetItems()[0].GetLease() != "live" || list.GetIndex() != s.f.Index() {
		t.Fatalf("got %v", list)
	}
	if len(header.Get("x-request-id")) != 1 || len(header.Get("x-debvisor-index")) != 1 {
		t.Fatalf("got header %v", header)
	}
	one, err := nodes.GetNode(s.ctx(), &v1.GetNodeRequest{Name: "node1"})
	if err != nil || one.GetNode().GetId() != nodeID || one.GetNode().GetEpoch() != 1 || one.GetNode().GetCreatedAt().AsTime().IsZero() {
		t.Fatalf("got %v, %v", one, err)
	}
	e := wantCode(t, second(nodes.GetNode(s.ctx(), &v1.GetNodeRequest{Name: "node9"})), codes.NotFound)
	if e.GetCode() != "not_found" || e.GetKind() != "node" || e.GetKey() != "node9" || e.GetRequestId() == "" {
		t.Fatalf("got %v", e)
	}
}

// second drops the answer of a call.
func second[T any](_ T, err error) error { return err }

func TestAChangeIsPlannedDoneAndRepeatedOnce(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	storage := v1.NewStorageServiceClient(s.root())
	in := &v1.CreateVolumeRequest{Volume: &v1.Volume{Name: "new", Pool: "fast", SizeBytes: 1 << 30, Labels: map[string]string{"use": "db"}}, Plan: true}
	before := s.f.Index()
	plan, err := storage.CreateVolume(s.ctx(), in)
	if err != nil || plan.GetVolume() != nil || len(plan.GetPlan().GetChanges()) == 0 || s.f.Index() != before {
		t.Fatalf("got %v, %v at index %d after %d", plan, err, s.f.Index(), before)
	}
	if c := plan.GetPlan().GetChanges()[0]; c.GetKey() != "default/new" || c.GetBefore() != nil || c.GetAfter().GetFields()["pool"].GetStringValue() != "fast" {
		t.Fatalf("got %v", c)
	}
	in.Plan = false
	ctx := s.ctx("idempotency-key", "once-1")
	first, err := storage.CreateVolume(ctx, in)
	if err != nil || first.GetVolume().GetLabels()["use"] != "db" || first.GetVolume().GetModified() == 0 {
		t.Fatalf("got %v, %v", first, err)
	}
	again, err := storage.CreateVolume(ctx, in)
	if err != nil || again.GetVolume().GetCreated() != first.GetVolume().GetCreated() {
		t.Fatalf("a repetition got %v, %v", again, err)
	}
	e := wantCode(t, second(storage.CreateVolume(s.ctx(), in)), codes.FailedPrecondition)
	if e.GetCode() != "conflict" {
		t.Fatalf("got %v", e)
	}
	other := &v1.CreateVolumeRequest{Volume: &v1.Volume{Name: "another", Pool: "fast", SizeBytes: 1 << 30}}
	e = wantCode(t, second(storage.CreateVolume(ctx, other)), codes.InvalidArgument)
	if e.GetField() != "request_id" {
		t.Fatalf("the same key with another body got %v", e)
	}
	grown := first.GetVolume()
	grown.SizeBytes *= 2
	updated, err := storage.UpdateVolume(s.ctx(), &v1.UpdateVolumeRequest{Name: "new", Volume: grown})
	if err != nil || updated.GetVolume().GetSizeBytes() != 2<<30 {
		t.Fatalf("got %v, %v", updated, err)
	}
	wantCode(t, second(storage.DeleteVolume(s.ctx(), &v1.DeleteVolumeRequest{Name: "new"})), codes.FailedPrecondition)
	wantCode(t, second(storage.DeleteVolume(s.ctx(), &v1.DeleteVolumeRequest{Name: "new", Revision: first.GetVolume().GetCreated()})), codes.FailedPrecondition)
	if _, err := storage.DeleteVolume(s.ctx(), &v1.DeleteVolumeRequest{Name: "new", Revision: updated.GetVolume().GetModified()}); err != nil {
		t.Fatal(err)
	}
}

func TestErrorsSayWhatIsAllowed(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	storage := v1.NewStorageServiceClient(s.root())
	_, err := storage.CreateVolume(s.ctx(), &v1.CreateVolumeRequest{Volume: &v1.Volume{Name: "Bad_Name", Pool: "fast", SizeBytes: -1}})
	e := wantCode(t, err, codes.InvalidArgument)
	if len(e.GetDetails()) != 2 || e.GetDetails()[0].GetField() != "name" || e.GetDetails()[0].GetAllowed() == "" {
		t.Fatalf("got %v", e)
	}
	var fields []string
	for _, d := range status.Convert(err).Details() {
		if b, ok := d.(*errdetails.BadRequest); ok {
			for _, v := range b.GetFieldViolations() {
				fields = append(fields, v.GetField())
			}
		}
	}
	if strings.Join(fields, " ") != "name size_bytes" {
		t.Fatalf("got violations %v", fields)
	}
	e = wantCode(t, second(storage.CreateVolume(s.ctx(), &v1.CreateVolumeRequest{})), codes.InvalidArgument)
	if len(e.GetDetails()) < 2 {
		t.Fatalf("a volume without anything got %v", e)
	}
	e = wantCode(t, second(storage.ListVolumes(s.ctx(), &v1.ListVolumesRequest{Limit: 1001})), codes.InvalidArgument)
	if e.GetField() != "limit" || !strings.Contains(e.GetAllowed(), "1000") {
		t.Fatalf("got %v", e)
	}
	for _, name := range []string{"", "..", "a/b", "web?plan=true", "%2e%2e", "UPPER", strings.Repeat("x", 64), "new\nline", "{name}"} {
		if e := wantCode(t, second(storage.GetVolume(s.ctx(), &v1.GetVolumeRequest{Name: name})), codes.InvalidArgument); e.GetField() != "name" {
			t.Fatalf("%q: got %v", name, e)
		}
	}
}

// TestEveryErrorCodeHasItsStatus: what the cluster refuses comes out as the status
// of its code, and what is internal shows no cause.
func TestEveryErrorCodeHasItsStatus(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	storage := v1.NewStorageServiceClient(s.root())
	var refusal error
	s.mu.Lock()
	s.fail = func(fsm.Entry) error { return refusal }
	s.mu.Unlock()
	refuse := func(err error) error {
		s.mu.Lock()
		refusal = err
		s.mu.Unlock()
		return second(storage.MoveVolume(s.ctx(), &v1.MoveVolumeRequest{Name: "data", Pool: "fast"}))
	}
	for code, want := range map[api.Code]codes.Code{
		api.CodeInvalid: codes.InvalidArgument, api.CodeNotFound: codes.NotFound, api.CodeConflict: codes.FailedPrecondition, api.CodeForbidden: codes.PermissionDenied,
		api.CodeUnauthenticated: codes.Unauthenticated, api.CodeLimit: codes.ResourceExhausted, api.CodeNoLeader: codes.Unavailable,
		api.CodeUnknown: codes.DeadlineExceeded, api.CodeUnavailable: codes.Unavailable, api.CodeGone: codes.OutOfRange,
	} {
		e := wantCode(t, refuse(api.Errorf(code, "because").On("volume", "default/data").Do("wait")), want)
		if e.GetCode() != string(code) || e.GetMessage() != "because" || e.GetNext() != "wait" || e.GetKey() != "default/data" {
			t.Errorf("%s: got %v", code, e)
		}
	}
	err := refuse(errors.New("disk /dev/secret broke"))
	if e := wantCode(t, err, codes.Internal); strings.Contains(err.Error(), "secret") || e.GetRequestId() == "" {
		t.Errorf("an internal error shows its cause: %v", err)
	}
}

func TestATaskIsFollowedToItsEnd(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	vm := fsm.VMs.Get(s.f.Read(), "default/web")
	assigned := s.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: vm.ID, Node: "node1", Epoch: 1, Decision: api.Decision{Node: "node1", Summary: "the only node"}}))
	s.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: vm.ID, Gen: assigned.Row.(*api.Instance).Gen, Node: "node1", Epoch: 1, State: api.InstanceRunning}))
	conn := s.root()
	made, err := v1.NewStorageServiceClient(conn).CreateSnapshot(s.ctx(), &v1.CreateSnapshotRequest{Name: "web", Snapshot: &v1.SnapshotSpec{Name: "one"}})
	if err != nil || made.GetTask().GetState() != api.TaskPending {
		t.Fatalf("got %v, %v", made, err)
	}
	name := made.GetTask().GetName()
	watch, err := v1.NewTaskServiceClient(conn).WatchTask(s.ctx(), &v1.WatchTaskRequest{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	states := []string{}
	next := func() {
		r, err := watch.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if r.GetIndex() == 0 {
			t.Fatal("a message has no index")
		}
		states = append(states, r.GetTask().GetState())
	}
	next()
	s.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: name, Node: "node1", Epoch: 1}))
	next()
	s.do(fsm.ReportTask.Entry(fsm.TaskReport{Name: name, Node: "node1", Epoch: 1, Attempt: 1, Percent: 40, Step: "copying"}))
	next()
	s.do(fsm.FinishTask.Entry(fsm.TaskReport{Name: name, Node: "node1", Epoch: 1, Attempt: 1, State: api.TaskFailed, Error: api.Errorf(api.CodeUnavailable, "no room")}))
	next()
	if _, err := watch.Recv(); !errors.Is(err, io.EOF) {
		t.Fatalf("after its end the stream says %v", err)
	}
	if strings.Join(states, " ") != "pending running running failed" {
		t.Fatalf("got %v", states)
	}
	refused, err := v1.NewMigrationServiceClient(conn).WatchMigration(s.ctx(), &v1.WatchMigrationRequest{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	e := wantCode(t, second(refused.Recv()), codes.InvalidArgument)
	if !strings.Contains(e.GetAllowed(), api.TaskMigrate) {
		t.Fatalf("got %v", e)
	}
}

// TestAStreamEndsWithTheRightToIt: a revoked key hears no more.
func TestAStreamEndsWithTheRightToIt(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	conn := s.dial(s.key("watcher", api.RoleViewer))
	beats, err := v1.NewNodeServiceClient(conn).Heartbeat(s.ctx(), &v1.HeartbeatRequest{Name: "node1"})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := beats.Recv(); err != nil || r.GetNode().GetLease() != "live" {
		t.Fatalf("got %v, %v", r, err)
	}
	s.do(fsm.DeleteKey.Entry(fsm.KeyDelete{Name: "watcher"}))
	wantCode(t, second(beats.Recv()), codes.Unauthenticated)
}

func TestStreamsEndWhenTheNodeStops(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	beats, err := v1.NewNodeServiceClient(s.root()).Heartbeat(s.ctx(), &v1.HeartbeatRequest{Name: "node1"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := beats.Recv(); err != nil {
		t.Fatal(err)
	}
	close(s.shutdown)
	if e := wantCode(t, second(beats.Recv()), codes.Unavailable); !strings.Contains(e.GetMessage(), "shutting down") {
		t.Fatalf("got %v", e)
	}
}

func TestADeadlineOfTheClientIsKept(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	beats, err := v1.NewNodeServiceClient(s.root()).Heartbeat(ctx, &v1.HeartbeatRequest{Name: "node1"})
	for err == nil {
		_, err = beats.Recv()
	}
	if status.Code(err) != codes.DeadlineExceeded {
		t.Fatalf("got %v", err)
	}
}
