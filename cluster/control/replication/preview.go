package replication

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// askLimit is how long a preview waits for a peer.
const askLimit = 10 * time.Second

// fit says how the VMs of a peer would start in this region.
func (s *Service) fit(region string, in fsm.Arrivals) (out api.FailoverPreview) {
	view, notes, err := s.State.TryArrival(region, in)
	if out.VMs = []api.PreviewedVM{}; err != nil {
		out.Problem = err.Error()
		return out
	}
	out.Notes = notes
	position := func(vm fsm.ReceivedVM) int { // VMs that stay off take no room from the others
		if !vm.Definition.VM.On() {
			return api.PlanStepsMax + 1
		}
		return in.Plan.StepOf(vm.Definition.VM.Name)
	}
	round := s.Place(view)
	for _, sent := range slices.SortedStableFunc(slices.Values(in.VMs), func(a, b fsm.ReceivedVM) int { return position(a) - position(b) }) {
		vm, on := *fsm.VMs.Get(view, api.Key(in.Plan.Tenant, sent.Definition.VM.Name)), sent.Definition.VM.On()
		vm.Power = api.PowerOn
		decision := round.Decide(&vm, view.Time())
		p := api.PreviewedVM{Name: vm.Name, Step: in.Plan.Step(in.Plan.StepOf(vm.Name)).Name, Power: api.PowerOn, Node: decision.Node}
		if !on {
			p.Power = api.PowerOff
		} else if p.Node == "" {
			out.Problem = cmp.Or(out.Problem, "no capacity for vm "+vm.Name+": "+decision.Summary)
		}
		for _, d := range vm.Disks {
			p.Pools = append(p.Pools, fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume)).Pool)
		}
		for _, n := range vm.NICs {
			p.Networks, p.Addresses = append(p.Networks, n.Network), append(p.Addresses, n.Addresses...)
		}
		out.VMs = append(out.VMs, p)
	}
	return out
}

// fitPoint is fit for a point that this region has stored, or with 0 for the newest.
func (s *Service) fitPoint(view *fsm.View, rep *api.Replication, number uint64) api.FailoverPreview {
	point := rep.Point(number)
	if point == nil && (number != 0 || len(rep.VMs) == 0) {
		return api.FailoverPreview{VMs: []api.PreviewedVM{}, Problem: "the target has no such recovery point yet"}
	} else if point == nil {
		return api.FailoverPreview{VMs: []api.PreviewedVM{}, Notes: []string{"the VMs start from the disks that they had in this region"}}
	}
	out := s.fit(rep.OwnerRegion, fsm.PointArrivals(view, rep, point.Number))
	out.Point, out.PointAt, out.AtStake = point.Number, point.Time, max(0, time.Since(point.Time)).Round(time.Second)
	return out
}

// Question asks a region whether VMs could start there: those in Arrivals, or else those of a stored point.
type Question struct {
	Arrivals *fsm.Arrivals `json:"arrivals,omitzero"`
	Plan     string        `json:"plan"` // key
	ID       string        `json:"id,omitzero"`
	Point    uint64        `json:"point,omitzero"`
}

// Fit answers a peer's Question.
func (s *Service) Fit(_ context.Context, peer *api.Region, in Question) (out api.FailoverPreview, _ error) {
	view := s.State.Read()
	rep := fsm.SharedPlan(view, peer, in.Plan, in.ID)
	if in.Arrivals == nil {
		if rep == nil || rep.Role != api.RoleStandby {
			return out, api.Errorf(api.CodeConflict, "the target has no recovery point of this plan yet")
		}
		return s.fitPoint(view, rep, in.Point), nil
	}
	plan := &in.Arrivals.Plan
	if err := fsm.MayReplicate(view, peer, plan.Tenant); err != nil {
		return out, err
	}
	if rep == nil && fsm.Replications.Get(view, api.Key(plan.Tenant, plan.Name)) != nil {
		return out, api.Errorf(api.CodeConflict, "the target has another plan named %s", plan.Name).Do("delete that one, or choose another name")
	}
	if out = s.fit(peer.Name, *in.Arrivals); rep != nil && rep.Point(0) != nil {
		out.Point, out.PointAt = rep.Point(0).Number, rep.Point(0).Time
	}
	return out, nil
}

// Readiness says whether a target's standby volumes hold its newest point.
type Readiness struct {
	Waiting string `json:"waiting,omitzero"`
	Failure string `json:"failure,omitzero"`
}

// Ready answers an owner that is about to stop its guests.
func (s *Service) Ready(_ context.Context, peer *api.Region, in Question) (out Readiness, _ error) {
	view := s.State.Read()
	rep := fsm.SharedPlan(view, peer, in.Plan, in.ID)
	if rep == nil || rep.Point(0) == nil {
		return out, api.Errorf(api.CodeUnavailable, "the target has no recovery point of this plan")
	}
	if out.Waiting = fsm.NotReady(view, rep, rep.Point(0).Number); strings.HasPrefix(rep.Error, notePrefix) {
		out.Failure = strings.TrimPrefix(rep.Error, notePrefix)
	}
	return out, nil
}

func (s *Service) ask(ctx context.Context, region string, q Question) api.FailoverPreview {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	out := api.FailoverPreview{VMs: []api.PreviewedVM{}}
	if err := persist(ctx, askLimit/4, func() error { return s.call(ctx, region, ServiceFit, q, &out) }); err != nil {
		out.Problem = err.Error()
	}
	_, out.Plan = api.SplitKey(q.Plan)
	out.To, out.At, out.Problem = region, "", api.CleanText(out.Problem, api.TextLengthMax)
	return out
}

// Check asks each target of a plan, which may not be stored yet, whether the VMs could start there.
func (s *Service) Check(ctx context.Context, plan *api.RecoveryPlan) (out []api.FailoverPreview, err error) {
	if err := plan.Validate(); err != nil {
		return nil, err
	}
	if err := s.Barrier(ctx); err != nil {
		return nil, err
	}
	view := s.State.Read()
	arrivals, key := fsm.OwnArrivals(view, plan), api.Key(plan.Tenant, plan.Name)
	for _, name := range plan.To {
		peer, err := fsm.Peer(view, name)
		if err != nil {
			return nil, err
		} else if !peer.Reaches(plan.Tenant) {
			return nil, api.Errorf(api.CodeForbidden, "region %s is not allowed to reach tenant %s", name, plan.Tenant)
		}
		p := s.ask(ctx, name, Question{Arrivals: &arrivals, Plan: key, ID: cmp.Or(fsm.Replications.Get(view, key), &api.Replication{}).PlanID})
		p.From = fsm.Settings(view).Region
		out = append(out, p)
	}
	return out, nil
}

// Preview says what a failover would do. Without a target it chooses the first that answers, has a point and has room.
func (s *Service) Preview(ctx context.Context, key string, args api.FailoverArgs) (*api.FailoverPreview, error) {
	if err := s.Barrier(ctx); err != nil {
		return nil, err
	}
	view := s.State.Read()
	rep, plan := fsm.Replications.Get(view, key), fsm.RecoveryPlans.Get(view, key)
	if plan == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindRecoveryPlan, key).Do("see: debvisor replication status")
	}
	targets, refusal := candidates(view, rep, plan, args)
	if refusal != nil {
		return nil, refusal.OnMissing(api.KindRecoveryPlan, key)
	}
	var out *api.FailoverPreview
	for _, to := range targets {
		p, err := s.previewTo(ctx, view, rep, to, args)
		if err != nil {
			return nil, err
		}
		if out == nil || p.Problem == "" && (p.Point != 0 || out.Problem != "") {
			out = &p
		}
		if out.Problem == "" && out.Point != 0 {
			break
		}
	}
	out.Plan, out.From = rep.Name, rep.OwnerRegion
	if n := len(rep.Omitted); n > 0 && rep.Role == api.RoleOwner {
		out.Notes = append(out.Notes, fmt.Sprintf("%sselected VMs that stay in this region, because they are not replicated: %d",
			api.PlanWarning, n))
	}
	return out, nil
}

func candidates(view *fsm.View, rep *api.Replication, plan *api.RecoveryPlan, args api.FailoverArgs) ([]string, *api.Error) {
	here, all := fsm.Settings(view).Region, plan.To
	if rep.Role != api.RoleOwner {
		all = nil
		for _, id := range append(slices.Clip(rep.Order), fsm.ClusterID(view)) {
			if r := fsm.RegionOf(view, id); r != nil && r.Name != rep.OwnerRegion && !slices.Contains(all, r.Name) {
				all = append(all, r.Name)
			}
		}
	}
	switch {
	case args.Test && args.Force:
		return nil, api.Invalid("force", "does not apply to a test")
	case args.Back && rep.Home == (rep.Role == api.RoleOwner):
		return nil, api.Errorf(api.CodeConflict, "has not failed over from or to this region; its owner is region %s", rep.OwnerRegion)
	case args.Back && rep.Home:
		return []string{here}, nil
	case args.To == rep.OwnerRegion:
		return nil, api.Errorf(api.CodeConflict, "is already owned by region %s", args.To)
	case args.To == "":
		return all, nil
	case !slices.Contains(all, args.To):
		return nil, api.Invalid("to", "%q is not a target of the plan", api.CleanText(args.To, api.NameLengthMax)).Allow("%s",
			strings.Join(all, ", "))
	}
	return []string{args.To}, nil
}

func (s *Service) previewTo(ctx context.Context, view *fsm.View, rep *api.Replication, to string, args api.FailoverArgs) (
	p api.FailoverPreview, _ error) {
	q, mode := Question{Plan: keyOf(rep), ID: rep.PlanID, Point: args.Point}, api.FailoverGraceful
	if args.Test {
		mode = api.FailoverTest
	} else if args.Force {
		mode = api.FailoverForced
	}
	switch here := fsm.Settings(view).Region; {
	case to != here:
		if rep.Role == api.RoleOwner && mode == api.FailoverGraceful {
			arrivals := fsm.OwnArrivals(view, fsm.RecoveryPlans.Get(view, q.Plan))
			q.Arrivals = &arrivals
		}
		if p = s.ask(ctx, to, q); rep.Role != api.RoleOwner || args.Force {
			p.At = to
		}
	case mode == api.FailoverGraceful:
		ctx, cancel := context.WithTimeout(ctx, askLimit)
		defer cancel()
		if err := persist(ctx, askLimit/4, func() error { return s.call(ctx, rep.OwnerRegion, ServiceClaims, Claims{}, &Claims{}) }); err != nil {
			return p, api.Errorf(api.CodeConflict, "its owner, region %s, is not responding: %v", rep.OwnerRegion, api.AsError(err).Message).
				On(api.KindRecoveryPlan, q.Plan).
				Do("if that region is down, retry with --force; if it is only disconnected, the VMs will run in both regions")
		}
		if p.VMs = []api.PreviewedVM{}; rep.Point(0) != nil { // the failover sends a point, and checks it before it stops anything
			p = s.fitPoint(view, rep, 0)
		}
	default:
		p = s.fitPoint(view, rep, args.Point)
	}
	if p.Mode, p.To = mode, to; mode != api.FailoverForced {
		p.AtStake = 0
	}
	return p, nil
}
