package httpd

import (
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/job"
)

// AuthorizeJob returns an error unless the owner of a job may do its work now. A job has no client address.
func (s *Server) AuthorizeJob(view *fsm.View, j *api.Job) error { return job.Authorize(s, view, j) }

// Services implements service.Authority, for the daemon.
func (s *Server) Services() service.List { return s.services }

// CurrentOwner implements service.Authority, for the daemon.
func (s *Server) CurrentOwner(view *fsm.View, row *api.Owner) service.Caller {
	who, ok := principalOfOwner(view, row, s.cfg.Cluster.Time())
	if !ok {
		return nil
	}
	return caller{s.withoutRequest(who, view)}
}

// RecordedOwner implements service.Authority, for the daemon.
func (s *Server) RecordedOwner(view *fsm.View, row *api.Owner) service.Caller {
	_, name, _ := strings.Cut(row.Principal, ":")
	// The MFA of a deleted user is gone too. A rule that asks for it must not keep new VMs from being protected.
	isUser := row.Principal == fsm.UserPrincipal(name)
	return caller{s.withoutRequest(principal{name: name, by: row.Principal, roles: row.Roles, factor: isUser}, view)}
}

func principalOfOwner(view *fsm.View, row *api.Owner, now time.Time) (p principal, ok bool) {
	if row.PrincipalID == "" || fsm.PrincipalID(view, row.Principal) != row.PrincipalID {
		return p, false
	}
	_, name, _ := strings.Cut(row.Principal, ":")
	if row.Principal == fsm.UserPrincipal(name) {
		user, factor := fsm.Users.Get(view, name), fsm.Factors.Get(view, name)
		return principal{name: name, by: row.Principal, roles: user.Roles, tenants: user.Tenants, factor: factor != nil && factor.Confirmed},
			!user.Disabled
	}
	key := fsm.APIKeys.Get(view, name)
	p, ok = principal{name: name, by: row.Principal, roles: []string{key.Role}, tenants: key.Tenants}, true
	if key.Owner != "" {
		user := fsm.Users.Get(view, key.Owner)
		if user == nil || user.Disabled || fsm.SignInOverdue(view, user, now) {
			return p, false
		}
		p.owner = &owner{name: user.Name, roles: user.Roles}
		p.tenants, ok = fsm.CommonTenants(key.Tenants, user.Tenants)
	}
	return p, ok && live(key, now)
}
