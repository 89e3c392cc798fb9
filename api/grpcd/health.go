package grpcd

import (
	"context"
	"time"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/debvisor/debvisor/api"
)

// health tells whether this node serves, as /health/ready does.
type health struct {
	healthv1.UnimplementedHealthServer
	s *Server
}

// state asks the HTTP API. Whoever probes a node gets an answer, not an error.
func (h *health) state(ctx context.Context) (healthv1.HealthCheckResponse_ServingStatus, error) {
	c := callOf(ctx)
	a, err := h.s.request(ctx, c, &target{path: c.method.path})
	switch {
	case err == nil:
		a.release()
		return healthv1.HealthCheckResponse_SERVING, nil
	case ctx.Err() == nil && api.CodeOf(err) == api.CodeUnavailable:
		return healthv1.HealthCheckResponse_NOT_SERVING, nil
	}
	return healthv1.HealthCheckResponse_UNKNOWN, err
}

// known reports whether the health of a service can be asked for; the empty name
// stands for all.
func (h *health) known(service string) bool {
	_, ok := h.s.grpc.GetServiceInfo()[service]
	return ok || service == ""
}

// Check implements healthv1.HealthServer.
func (h *health) Check(ctx context.Context, in *healthv1.HealthCheckRequest) (*healthv1.HealthCheckResponse, error) {
	if !h.known(in.GetService()) {
		return nil, api.Errorf(api.CodeNotFound, "unknown service").At("service").Do("omit the service to check all of them")
	}
	state, err := h.state(ctx)
	return &healthv1.HealthCheckResponse{Status: state}, err
}

// List implements healthv1.HealthServer.
func (h *health) List(ctx context.Context, _ *healthv1.HealthListRequest) (*healthv1.HealthListResponse, error) {
	state, err := h.state(ctx)
	out := &healthv1.HealthListResponse{Statuses: map[string]*healthv1.HealthCheckResponse{"": {Status: state}}}
	for service := range h.s.grpc.GetServiceInfo() {
		out.Statuses[service] = &healthv1.HealthCheckResponse{Status: state}
	}
	return out, err
}

// Watch implements healthv1.HealthServer. The HTTP API counts the stream once, not
// every look.
func (h *health) Watch(in *healthv1.HealthCheckRequest, out grpc.ServerStreamingServer[healthv1.HealthCheckResponse]) error {
	ctx := out.Context()
	state, err := healthv1.HealthCheckResponse_SERVICE_UNKNOWN, error(nil)
	if h.known(in.GetService()) {
		state, err = h.state(ctx)
	}
	tick := time.NewTicker(healthInterval)
	defer tick.Stop()
	for err == nil {
		if err := out.Send(&healthv1.HealthCheckResponse{Status: state}); err != nil {
			return err
		}
		state, err = h.next(ctx, state, tick.C)
	}
	return err
}

// next waits for a state that differs.
func (h *health) next(ctx context.Context, last healthv1.HealthCheckResponse_ServingStatus, tick <-chan time.Time) (healthv1.HealthCheckResponse_ServingStatus, error) {
	for {
		select {
		case <-tick:
		case <-h.s.cfg.Shutdown:
			return last, api.Errorf(api.CodeUnavailable, "this node is shutting down").Do("use another node")
		case <-ctx.Done():
			return last, context.Cause(ctx)
		}
		state := healthv1.HealthCheckResponse_SERVING
		if len(h.s.cfg.Ready()) > 0 {
			state = healthv1.HealthCheckResponse_NOT_SERVING
		}
		if last != healthv1.HealthCheckResponse_SERVICE_UNKNOWN && state != last {
			return state, nil
		}
	}
}
