package grpcd

import (
	"context"

	debvisorv1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

// vms is debvisorv1.VMServiceServer.
type vms struct {
	debvisorv1.UnsafeVMServiceServer // a method that is missing does not compile
	s                                *Server
}

// ListVMs implements debvisorv1.VMServiceServer.
func (n *vms) ListVMs(ctx context.Context, in *debvisorv1.ListVMsRequest) (*debvisorv1.ListVMsResponse, error) {
	return ask(ctx, n.s, in, &debvisorv1.ListVMsResponse{})
}

// GetVM implements debvisorv1.VMServiceServer.
func (n *vms) GetVM(ctx context.Context, in *debvisorv1.GetVMRequest) (*debvisorv1.GetVMResponse, error) {
	return ask(ctx, n.s, in, &debvisorv1.GetVMResponse{})
}

// CreateVM implements debvisorv1.VMServiceServer.
func (n *vms) CreateVM(ctx context.Context, in *debvisorv1.CreateVMRequest) (*debvisorv1.CreateVMResponse, error) {
	return ask(ctx, n.s, in, &debvisorv1.CreateVMResponse{})
}

// StartVM implements debvisorv1.VMServiceServer.
func (n *vms) StartVM(ctx context.Context, in *debvisorv1.StartVMRequest) (*debvisorv1.StartVMResponse, error) {
	return ask(ctx, n.s, in, &debvisorv1.StartVMResponse{})
}

// StopVM implements debvisorv1.VMServiceServer.
func (n *vms) StopVM(ctx context.Context, in *debvisorv1.StopVMRequest) (*debvisorv1.StopVMResponse, error) {
	return ask(ctx, n.s, in, &debvisorv1.StopVMResponse{})
}

// DeleteVM implements debvisorv1.VMServiceServer.
func (n *vms) DeleteVM(ctx context.Context, in *debvisorv1.DeleteVMRequest) (*debvisorv1.DeleteVMResponse, error) {
	return ask(ctx, n.s, in, &debvisorv1.DeleteVMResponse{})
}
