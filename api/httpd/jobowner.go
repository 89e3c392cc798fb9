package httpd

import (
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// AuthorizeJob returns an error unless the owner of a job may do its work now. A job has no client address.
func (s *Server) AuthorizeJob(view *fsm.View, job *api.Job) error {
	const takeOver = "save the job as a user who has the permission: debvisor job enable %s"
	state := fsm.JobStates.Get(view, api.Key(job.Tenant, job.Name))
	who, ok := ownerOfJob(view, state, s.cfg.Cluster.Time())
	if !ok {
		return api.Errorf(api.CodeForbidden, "its owner %s was deleted or disabled, or has expired", state.Owner).Do(takeOver, job.Name)
	}
	if err := s.mayRunJob(who, netip.Addr{}, view, job); err != nil {
		return api.Errorf(api.CodeForbidden, "its owner %s lacks a permission: %s", state.Owner, api.AsError(err).Where()).Do(takeOver, job.Name)
	}
	return nil
}

// mayRunJob checks a job's work as the API would check the same requests, for each VM that its labels select.
func (s *Server) mayRunJob(who principal, from netip.Addr, view *fsm.View, job *api.Job) error {
	x := &exchange{s: s, r: &http.Request{URL: &url.URL{}}, who: who, address: from, asOf: view, tenant: job.Tenant,
		kind: s.resources[api.KindVM].kind(), route: &route{right: authz.Right{Kind: api.KindVM, Scope: authz.ScopeTenant}}}
	for _, need := range job.RequiredPermissions() {
		if err := x.allowed(authz.Verb(need.Verb), need.Kind, need.Tenant, need.Name); err != nil {
			return err
		}
		if need.Kind != api.KindVM {
			continue
		}
		for vm := range fsm.VMs.Prefix(view, job.Tenant+"/") {
			if !api.MatchLabels(vm.Labels, job.Work().VMs()) {
				continue
			}
			err := x.allowed(authz.Verb(need.Verb), api.KindVM, vm.Tenant, vm.Name)
			switch a := job.Action; {
			case err != nil || a == nil:
			case a.FullVerb() == api.TaskSnapshotRevert:
				err = x.mayRestore(vm.Name, a.Args["name"])
			case a.FullVerb() == api.TaskTemplate:
				err = x.mayCopyOut(vm.Name, a.Args["disk"])
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func ownerOfJob(view *fsm.View, job *api.JobState, now time.Time) (p principal, ok bool) {
	if job.OwnerID == "" || fsm.PrincipalID(view, job.Owner) != job.OwnerID {
		return p, false
	}
	_, name, _ := strings.Cut(job.Owner, ":")
	if job.Owner == fsm.UserPrincipal(name) {
		user, factor := fsm.Users.Get(view, name), fsm.Factors.Get(view, name)
		return principal{name: name, by: job.Owner, roles: user.Roles, tenants: user.Tenants, factor: factor != nil && factor.Confirmed},
			!user.Disabled
	}
	key := fsm.APIKeys.Get(view, name)
	p, ok = principal{name: name, by: job.Owner, roles: []string{key.Role}, tenants: key.Tenants}, true
	if key.Owner != "" {
		user := fsm.Users.Get(view, key.Owner)
		if user == nil || user.Disabled {
			return p, false
		}
		p.owner = &owner{name: user.Name, roles: user.Roles}
		p.tenants, ok = fsm.CommonTenants(key.Tenants, user.Tenants)
	}
	return p, ok && live(key, now)
}
