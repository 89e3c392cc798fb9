//go:build e2e

package cluster_test

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"github.com/debvisor/debvisor/api/client/grpcpool"
	debvisorv1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

// migrateWeb is the example of docs/guide/grpc.md, word for word.
func migrateWeb(ctx context.Context, out io.Writer, addresses []string, caFile, key string) error {
	pool, err := grpcpool.New(grpcpool.Config{Addresses: addresses, CAFile: caFile, Key: key})
	if err != nil {
		return err
	}
	defer func() { _ = pool.Close() }()
	moves := debvisorv1.NewMigrationServiceClient(pool)

	prepared, err := moves.PrepareMigration(ctx, &debvisorv1.PrepareMigrationRequest{Name: "web"})
	if err != nil {
		return err // with every reason why it cannot move; grpcpool.ErrorOf(err) has them one by one
	}
	for _, p := range prepared.GetPlan().GetPlacements() {
		fmt.Fprintln(out, p.GetVm(), "would go to", p.GetDecision().GetNode())
	}

	moved, err := moves.MigrateVM(ctx, &debvisorv1.MigrateVMRequest{Name: "web"})
	if err != nil {
		return err
	}
	return grpcpool.Follow(ctx, func(ctx context.Context) (grpc.ServerStreamingClient[debvisorv1.WatchMigrationResponse], error) {
		return moves.WatchMigration(ctx, &debvisorv1.WatchMigrationRequest{Name: moved.GetTask().GetName()})
	}, func(m *debvisorv1.WatchMigrationResponse) (more bool, err error) {
		fmt.Fprintln(out, m.GetTask().GetState(), m.GetTask().GetPercent(), m.GetTask().GetStep())
		return true, nil
	})
}
