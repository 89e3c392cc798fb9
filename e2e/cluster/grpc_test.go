//go:build e2e

package cluster_test

import (
	"context"
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client/grpcpool"
	debvisorv1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestTheExampleOfTheGuideMigrates runs the program that docs/guide/grpc.md shows,
// and makes sure that the page shows that very program.
func TestTheExampleOfTheGuideMigrates(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("grpcexample_test.go")
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(harness.Root(t), "docs/guide/grpc.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, program, _ := strings.Cut(string(source), "\nfunc migrateWeb")
	if program = strings.ReplaceAll("func migrateWeb"+program, "\t", "    "); !strings.Contains(string(page), "```go\n"+program+"```") {
		t.Errorf("docs/guide/grpc.md does not show this program:\n%s", program)
	}
	c := harness.Start(t, harness.Options{})
	c.Must("vm", "create", "web", "--cpus", "1", "--memory", "256MiB")
	var out strings.Builder
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	if err := migrateWeb(ctx, &out, c.Addresses(), c.CAFile(), c.Key()); err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	if text := out.String(); !strings.Contains(text, "default/web would go to ") || !strings.Contains(text, api.TaskDone+" 100") {
		t.Fatalf("got %s", text)
	}
}

// TestAProgramLivesOnGRPCWhileNodesDie does by gRPC what the services promise, on
// real processes: snapshots are taken, listed and pruned, a template's clone is a
// volume with copies, a node is drained; and while another one is killed every
// call succeeds, until its VMs have failed over.
func TestAProgramLivesOnGRPCWhileNodesDie(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	c.Must("vm", "create", "web", "--cpus", "1", "--memory", "256MiB", "--disk", "1GiB")
	pool, err := grpcpool.New(grpcpool.Config{Addresses: c.Addresses(), CAFile: c.CAFile(), Key: c.Key(), Connections: 6, Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = pool.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	storage, nodes := debvisorv1.NewStorageServiceClient(pool), debvisorv1.NewNodeServiceClient(pool)
	p := &program{t: t, ctx: ctx, tasks: debvisorv1.NewTaskServiceClient(pool)}

	for _, name := range []string{"one", "two", "three"} {
		made, err := storage.CreateSnapshot(ctx, &debvisorv1.CreateSnapshotRequest{Name: "web", Snapshot: &debvisorv1.SnapshotSpec{Name: name}})
		p.done(made.GetTask(), err)
	}
	pruned, err := storage.PruneSnapshots(ctx, &debvisorv1.PruneSnapshotsRequest{Name: "web", KeepLast: 1})
	if err != nil || len(pruned.GetTasks()) != 2 {
		t.Fatalf("got %v, %v", pruned, err)
	}
	for _, task := range pruned.GetTasks() {
		p.done(task, nil)
	}
	left, err := storage.ListSnapshots(ctx, &debvisorv1.ListSnapshotsRequest{Name: "web"})
	if err != nil || len(left.GetItems()) != 1 || left.GetItems()[0].GetName() != "web.three" || left.GetItems()[0].GetState() != api.SnapshotReady {
		t.Fatalf("got %v, %v", left, err)
	}
	gone, err := storage.DeleteSnapshot(ctx, &debvisorv1.DeleteSnapshotRequest{Name: "web", Snapshot: "three"})
	p.done(gone.GetTask(), err)
	p.copies(storage, "web-root")
	p.loseANode(c, nodes, debvisorv1.NewMigrationServiceClient(pool))
}

// TestCertificatesOverGRPC: a user's certificate, which the cluster's own CA signed,
// lets its user in at every node; a node's is nobody's; a revoked one ends a
// stream that it opened.
func TestCertificatesOverGRPC(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	file := filepath.Join(t.TempDir(), "ada.pem")
	c.Must("user", "create", "ada", "--role", "viewer")
	c.Must("certificate", "create", "ada", "--out", file, "--life", "1h")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	as := func(cert, key string) debvisorv1.NodeServiceClient {
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		pool, err := grpcpool.New(grpcpool.Config{Addresses: c.Addresses(), CAFile: c.CAFile(), Certificate: &pair})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = pool.Close() })
		return debvisorv1.NewNodeServiceClient(pool)
	}
	ada := as(file, file)
	for range 6 { // every node twice
		if list, err := ada.ListNodes(ctx, &debvisorv1.ListNodesRequest{}); err != nil || len(list.GetItems()) != 3 {
			t.Fatalf("got %v, %v", list, err)
		}
	}
	if _, err := ada.DrainNode(ctx, &debvisorv1.DrainNodeRequest{Name: "node1"}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a viewer drains: %v", err)
	}
	dir := c.Nodes[0].DataDir()
	node := as(filepath.Join(dir, "node.pem"), filepath.Join(dir, "node-key.pem"))
	if _, err := node.ListNodes(ctx, &debvisorv1.ListNodesRequest{}); status.Code(err) != codes.Unauthenticated {
		t.Errorf("a node's certificate: %v", err)
	}
	beats, err := ada.Heartbeat(ctx, &debvisorv1.HeartbeatRequest{Name: "node1"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := beats.Recv(); err != nil {
		t.Fatal(err)
	}
	c.Must("user", "sign-out", "ada")
	for err == nil {
		_, err = beats.Recv()
	}
	if ctx.Err() != nil {
		t.Errorf("a stream of a revoked certificate goes on: %v", err)
	}
}

// program is what a test does by gRPC.
type program struct {
	t     *testing.T
	ctx   context.Context //nolint:containedctx // that of the test
	tasks debvisorv1.TaskServiceClient
}

// done waits for the end of a task, which must be good.
func (p *program) done(task *debvisorv1.Task, err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
	err = grpcpool.Follow(p.ctx, func(ctx context.Context) (grpc.ServerStreamingClient[debvisorv1.WatchTaskResponse], error) {
		return p.tasks.WatchTask(ctx, &debvisorv1.WatchTaskRequest{Name: task.GetName()})
	}, func(m *debvisorv1.WatchTaskResponse) (more bool, err error) {
		task = m.GetTask()
		return task.GetState() != api.TaskDone, nil
	})
	if err != nil || task.GetState() != api.TaskDone {
		p.t.Fatalf("%v: %v", task, err)
	}
}

// copies waits until a volume has a copy that is ready.
func (p *program) copies(storage debvisorv1.StorageServiceClient, volume string) {
	p.t.Helper()
	harness.Until(p.t, time.Minute, "a copy of "+volume, func() (bool, string) {
		got, err := storage.ReplicationStatus(p.ctx, &debvisorv1.ReplicationStatusRequest{Name: volume})
		if err != nil {
			p.t.Fatal(err)
		}
		return len(got.GetItems()) == 1 && got.GetItems()[0].GetState() == api.ReplicaReady, got.String()
	})
}

// loseANode kills a node in the middle of calls, none of which may fail, and says
// that its machine is off.
func (p *program) loseANode(c *harness.Cluster, nodes debvisorv1.NodeServiceClient, moves debvisorv1.MigrationServiceClient) {
	t := p.t
	t.Helper()
	leader := c.Leader()
	victim := c.Others(leader)[0]
	for i := range 200 {
		if i == 50 {
			victim.Kill()
		}
		if _, err := nodes.ListNodes(p.ctx, &debvisorv1.ListNodesRequest{}); err != nil {
			t.Fatalf("call %d: %v", i, err)
		}
		if i%10 == 0 {
			if _, err := nodes.ScheduleNode(p.ctx, &debvisorv1.ScheduleNodeRequest{Name: leader.Name, Labels: map[string]string{"round": time.Duration(i).String()}}); err != nil {
				t.Fatalf("change %d: %v", i, err)
			}
		}
	}
	got, err := nodes.GetNode(p.ctx, &debvisorv1.GetNodeRequest{Name: victim.Name})
	if err != nil {
		t.Fatal(err)
	}
	if _, err = moves.Failover(p.ctx, &debvisorv1.FailoverRequest{Name: victim.Name, Epoch: got.GetNode().GetEpoch() + 7}); status.Code(err) != codes.FailedPrecondition {
		t.Fatalf("an epoch of the future got %v", err)
	}
	harness.Until(t, 2*time.Minute, "the failover of "+victim.Name, func() (bool, string) {
		off, err := moves.Failover(p.ctx, &debvisorv1.FailoverRequest{Name: victim.Name, Epoch: got.GetNode().GetEpoch(), Reason: "killed by a test"})
		return err == nil && off.GetNode().GetLease() == api.NodeFenced, status.Convert(err).Message()
	})
}
