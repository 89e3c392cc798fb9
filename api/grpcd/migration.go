package grpcd

import (
	"context"

	"google.golang.org/grpc"

	"github.com/debvisor/debvisor/api"
	debvisorv1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

// migrations is debvisorv1.MigrationServiceServer.
type migrations struct {
	debvisorv1.UnsafeMigrationServiceServer // a method that is missing does not compile
	s                                       *Server
}

// PrepareMigration implements debvisorv1.MigrationServiceServer.
func (n *migrations) PrepareMigration(ctx context.Context, in *debvisorv1.PrepareMigrationRequest) (*debvisorv1.PrepareMigrationResponse, error) {
	return ask(ctx, n.s, in, &debvisorv1.PrepareMigrationResponse{})
}

// MigrateVM implements debvisorv1.MigrationServiceServer.
func (n *migrations) MigrateVM(ctx context.Context, in *debvisorv1.MigrateVMRequest) (*debvisorv1.MigrateVMResponse, error) {
	return ask(ctx, n.s, in, &debvisorv1.MigrateVMResponse{})
}

// Failover implements debvisorv1.MigrationServiceServer.
func (n *migrations) Failover(ctx context.Context, in *debvisorv1.FailoverRequest) (*debvisorv1.FailoverResponse, error) {
	return ask(ctx, n.s, in, &debvisorv1.FailoverResponse{})
}

// WatchMigration implements debvisorv1.MigrationServiceServer.
func (n *migrations) WatchMigration(in *debvisorv1.WatchMigrationRequest, out grpc.ServerStreamingServer[debvisorv1.WatchMigrationResponse]) error {
	return follow(out.Context(), n.s, in, func() *debvisorv1.WatchMigrationResponse { return &debvisorv1.WatchMigrationResponse{} },
		func(r *debvisorv1.WatchMigrationResponse, index uint64) (last bool, err error) {
			if verb := r.GetTask().GetVerb(); verb != api.TaskMigrate {
				return true, api.Invalid("name", "is a %s task", verb).Allow("a %s task", api.TaskMigrate).Do("follow it with TaskService.WatchTask")
			}
			r.Index = index
			return ended(r.GetTask()), out.Send(r)
		})
}
