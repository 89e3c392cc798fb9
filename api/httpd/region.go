package httpd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/peering"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/emptyfilter"
	regions "github.com/debvisor/debvisor/internal/service/region"
)

// Regions reaches other regions.
type Regions interface {
	// Invite returns a token, and the entry that makes it valid.
	Invite(g peering.Grant) (fsm.Entry, peering.Invitation, error)
	// Pair uses another cluster's token, or with plan only checks it, and returns the entry that adds that cluster.
	Pair(ctx context.Context, in peering.Pairing, plan bool) (fsm.Entry, peering.Paired, error)
	Health(ctx context.Context, region *api.Region) (peering.RegionHealth, error)
	Stats(ctx context.Context, region *api.Region) (peering.RegionStats, error)
	// DialAPI opens a connection that the peer gives to its Server.ServePeer.
	DialAPI(ctx context.Context, region string) (net.Conn, error)
}

type regionInput struct {
	Name string `path:"name" maxLength:"63" doc:"name of the region"`
}

type regionChangeInput struct {
	WriteOptions
	Name string `path:"name" maxLength:"63" doc:"name of the region"`
}

func (s *Server) registerRegions() error {
	const admins = "Only for admins of the whole cluster."
	right := func(v authz.Verb) authz.Right {
		return authz.Right{Verb: v, Kind: api.KindRegion, Scope: authz.ScopeCluster}
	}
	return errors.Join(
		handle(s, route{method: http.MethodPost, path: "/v1/region-invitations", right: right(authz.Create), change: true,
			body: peering.Grant{}, bytes: VerbBytesMax, answer: peering.Invitation{}, status: http.StatusCreated,
			summary: "Create a one-time token with which another cluster becomes a peer", about: admins}, (*exchange).inviteRegion),
		handle(s, route{method: http.MethodPost, path: "/v1/regions", right: right(authz.Create), change: true,
			body: peering.Pairing{}, bytes: VerbBytesMax, answer: peering.Paired{}, status: http.StatusCreated,
			summary: "Add the cluster that created a token as a peer", about: admins}, (*exchange).addRegion),
		handle(s, route{method: http.MethodPut, path: "/v1/regions/{name}", right: right(authz.Update), change: true,
			body: api.Region{}, bytes: ObjectBytesMax, answer: api.Region{}, summary: "Change the settings of a region",
			about: admins + " The body needs the revision that was read, as modified."}, (*exchange).updateRegion),
		handle(s, route{method: http.MethodDelete, path: "/v1/regions/{name}", right: right(authz.Delete), change: true,
			status: http.StatusNoContent, summary: "Remove a peer and close its connections", about: admins}, (*exchange).removeRegion),
		handle(s, route{method: http.MethodGet, path: "/v1/region-names", answer: peering.RegionNames{},
			right:   authz.Right{Verb: authz.Read, Kind: api.KindRegion, Scope: authz.ScopeSelf},
			summary: "List the names of the regions, also for callers that are limited to tenants"}, (*exchange).regionNames),
		handle(s, route{method: http.MethodGet, path: "/v1/regions/{name}/health", right: right(authz.Read),
			answer: peering.RegionHealth{}, summary: "Probe a region, and list the objects that could not be copied from it"},
			func(x *exchange, in *regionInput) error { return askRegion(x, in.Name, Regions.Health) }),
		handle(s, route{method: http.MethodGet, path: "/v1/regions/{name}/stats", right: right(authz.Read),
			answer: peering.RegionStats{}, summary: "Show the capacity and the load of a region"},
			func(x *exchange, in *regionInput) error { return askRegion(x, in.Name, Regions.Stats) }))
}

func (x *exchange) regionNames(*noInput) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	names := peering.RegionNames{Own: fsm.Settings(view).Region}
	for r := range fsm.Regions.All(view) {
		names.All = append(names.All, r.Name)
	}
	return x.answer(http.StatusOK, names)
}

func errNoRegions() error {
	return api.Errorf(api.CodeConflict, "this server has no link to other regions")
}

// mayTrust lets only admins change who is trusted: a peer's permissions can exceed those of an operator's role.
func (x *exchange) mayTrust() error {
	if !x.who.admin() {
		return api.Errorf(api.CodeForbidden, "%s may not change regions: only an admin of the whole cluster may", x.who.name).
			On(api.KindRegion, "").Do("ask an administrator")
	}
	if x.s.cfg.Regions == nil {
		return errNoRegions()
	}
	_, err := x.barrier(ReadOptions{})
	return err
}

func (x *exchange) inviteRegion(in *clusterCreateInput) error {
	var body peering.Grant
	if err := x.decodeOptional(&body); err != nil {
		return err
	}
	if err := emptyfilter.CheckList("tenants", body.Tenants); err != nil {
		return err
	}
	if err := x.mayTrust(); err != nil {
		return err
	}
	entry, invitation, err := x.s.cfg.Regions.Invite(body)
	if err != nil {
		return err
	}
	// A repeated request gets another token, because the first one is stored nowhere.
	entry.RequestID = fmt.Sprintf("%s/%.4x", x.requestID, sha256.Sum256(entry.Body))
	return x.change(in.Plan, entry, func(fsm.Outcome) error { return x.answer(http.StatusCreated, invitation) })
}

func (x *exchange) addRegion(in *clusterCreateInput) error {
	var body peering.Pairing
	if err := x.decode(&body); err != nil {
		return err
	}
	if err := emptyfilter.CheckList("tenants", body.Tenants); err != nil {
		return err
	}
	if err := x.mayTrust(); err != nil {
		return err
	}
	entry, paired, err := x.s.cfg.Regions.Pair(x.ctx(), body, in.Plan)
	if err != nil {
		return err
	}
	return x.change(in.Plan, entry, func(fsm.Outcome) error { return x.answer(http.StatusCreated, paired) })
}

func (x *exchange) updateRegion(in *regionChangeInput) error {
	var body api.Region
	if err := x.decode(&body); err != nil {
		return err
	}
	if err := x.mayTrust(); err != nil {
		return err
	}
	res := x.s.resources[api.KindRegion]
	if err := x.settle(res.kind(), in.Name, "", func(*api.Meta) error { return nil })(&body.Meta); err != nil {
		return err
	}
	have := fsm.Regions.Get(x.s.cfg.Cluster.State().Read(), in.Name)
	storedEmpty := have != nil && have.Tenants != nil && len(have.Tenants) == 0
	if err := emptyfilter.CheckList("tenants", body.Tenants); err != nil && !storedEmpty {
		return err
	}
	return x.change(in.Plan, fsm.UpdateRegion.Entry(body), func(out fsm.Outcome) error { return x.stored(http.StatusOK, res, in.Name, out) })
}

func (x *exchange) removeRegion(in *regionChangeInput) error {
	if err := x.mayTrust(); err != nil {
		return err
	}
	return x.change(in.Plan, fsm.RemoveRegion.Entry(fsm.Deletion{Name: in.Name}), x.nothing)
}

func askRegion[T any](x *exchange, name string, ask func(Regions, context.Context, *api.Region) (T, error)) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	region := fsm.Regions.Get(view, name)
	switch {
	case region == nil:
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindRegion, name).Do("[[see: %s]]", cmdline.New("region list"))
	case region.ClusterID != "" && x.who.region != nil:
		return regions.NotTransitive()
	case x.s.cfg.Regions == nil:
		return errNoRegions()
	}
	answer, err := ask(x.s.cfg.Regions, x.ctx(), region)
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, answer)
}
