package scan

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const (
	day           = 24 * time.Hour
	keyIdleMax    = 90 * day
	keyLifeMax    = 366 * day
	retentionMin  = 90 * day
	rateFactorMax = 10 // times the default
	configSubject = api.KindConfig + "/" + api.ConfigName
)

// sensitivePorts serve remote administration, file shares and databases.
var sensitivePorts = []int{22, 23, 445, 1433, 2049, 2375, 2379, 3306, 3389, 5432, 5900, 5985, 6379, 9200, 11211, 27017}

// config returns the effective settings. If they are unknown, it notes that in r and returns the defaults.
func (s *scanner) config(ctx context.Context, r *Result) api.Config {
	c, err := once(s, configSubject, func() (*api.Config, error) {
		c, _, err := client.Resource[api.Config](s.client, api.KindConfig).Get(ctx, "", api.ConfigName, client.ReadOptions{})
		return c, err
	})
	if err != nil {
		r.unknown("cannot read the cluster's settings: %v", err)
		c = &api.Config{}
	}
	return c.WithDefaults()
}

func (s *scanner) rateLimits(ctx context.Context, r *Result) {
	c, usual := s.config(ctx, r), api.Config{}.WithDefaults()
	judge := func(name string, have, usual int) {
		if have > rateFactorMax*usual {
			r.fail(configSubject, fmt.Sprintf("%s_rate allows %d requests a minute, over %d times the default", name, have, rateFactorMax),
				fmt.Sprintf("Run: debvisor cluster set --%s-rate %d", name, usual))
		}
	}
	judge("address", c.AddressRate, usual.AddressRate)
	judge("user", c.UserRate, usual.UserRate)
	judge("key", c.KeyRate, usual.KeyRate)
	for _, address := range s.client.Addresses() {
		resp, err := s.probe(ctx, address, apiPath)
		if err == nil && resp.Status == http.StatusTooManyRequests && resp.Header.Get("Retry-After") == "" {
			r.fail(address, "a response with status 429 has no Retry-After header", "Make the reverse proxy send or pass Retry-After")
		}
	}
}

func (s *scanner) proxies(ctx context.Context, r *Result) {
	for _, network := range s.config(ctx, r).TrustedProxies {
		if widerThan(network, 16, 48) {
			r.fail(configSubject, "trusted_proxies has "+network+", whose clients can forge their address and evade rate limits",
				"List only the proxies: debvisor cluster set --trusted-proxies ADDRESS/32")
		}
	}
}

func widerThan(network string, bits4, bits6 int) bool {
	p, err := netip.ParsePrefix(network)
	return err == nil && !p.Addr().IsLoopback() && (p.Addr().Is4() && p.Bits() < bits4 || p.Addr().Is6() && p.Bits() < bits6)
}

// anywhere reports whether a list of networks is no real restriction: it is empty, or has one larger than any private range.
func anywhere(networks []string) bool {
	return len(networks) == 0 || slices.ContainsFunc(networks, func(n string) bool { return widerThan(n, 8, 7) })
}

func (s *scanner) retention(ctx context.Context, r *Result) {
	if have := s.config(ctx, r).JournalRetention; have < retentionMin {
		r.fail(configSubject, fmt.Sprintf("journal_retention is %dd", have/day), "Run: debvisor cluster set --journal-retention 365d")
	}
}

// keys omits the oldest permanent admin key, because a cluster refuses to delete or limit its last one.
func (s *scanner) keys(ctx context.Context, r *Result) []api.APIKey {
	keys := slices.Clone(list[api.APIKey](ctx, s, r, api.KindAPIKey))
	slices.SortStableFunc(keys, func(a, b api.APIKey) int { return cmp.Compare(a.Created, b.Created) })
	if i := slices.IndexFunc(keys, func(k api.APIKey) bool { return k.Admin() && k.Expires.IsZero() }); i >= 0 {
		keys = slices.Delete(keys, i, i+1)
	}
	return keys
}

func (s *scanner) staleKeys(ctx context.Context, r *Result) {
	for _, k := range s.keys(ctx, r) {
		subject, remove := api.KindAPIKey+"/"+k.Name, "Run: debvisor key delete "+k.Name
		switch used := cmp.Or(k.LastUsed, k.CreatedAt); {
		case !k.Expires.IsZero() && k.Expires.Before(s.now):
			r.fail(subject, "the key expired on "+k.Expires.Format(time.DateOnly), remove)
		case s.now.Sub(used) > keyIdleMax:
			r.fail(subject, "the key has not been used since "+used.Format(time.DateOnly), remove)
		case k.Expires.IsZero() || k.Expires.Sub(s.now) > keyLifeMax:
			r.fail(subject, "the key does not expire within a year", "Run: debvisor key rotate "+k.Name+" --expires 90d")
		}
	}
}

func (s *scanner) broadRoles(ctx context.Context, r *Result) {
	roles := list[api.Role](ctx, s, r, api.KindRole)
	for _, role := range roles {
		subject := api.KindRole + "/" + role.Name
		if slices.Contains(role.Inherits, api.RoleAdmin) {
			r.fail(subject, "the role inherits admin", "Inherit a narrower role: debvisor role set "+role.Name+" --inherits ROLE")
		}
		for i, rule := range role.Rules {
			sensitive := slices.ContainsFunc(rule.Verbs, func(v string) bool { return v == "*" || v == "reveal" || v == "execute" })
			allObjects := len(rule.Labels) == 0 && (len(rule.Names) == 0 || slices.Contains(rule.Names, "*"))
			if !denies(rule) && sensitive && allObjects && slices.Contains(rule.Kinds, "*") {
				r.fail(subject, fmt.Sprintf("rule %d allows the verbs %s on all kinds", i+1, strings.Join(rule.Verbs, ",")),
					"Name the kinds: debvisor role set "+role.Name+" --rule 'verbs=VERBS kinds=KINDS'")
			}
		}
	}
	limited := map[string]bool{}
	for _, u := range list[api.User](ctx, s, r, api.KindUser) {
		limited[u.Name] = len(u.Tenants) > 0 || !anywhere(u.Addresses) || !slices.Contains(inherited(roles, u.Roles), api.RoleAdmin)
	}
	for _, k := range s.keys(ctx, r) {
		if k.Role == api.RoleAdmin && len(k.Tenants) == 0 && anywhere(k.Addresses) && !limited[k.Owner] {
			r.fail(api.KindAPIKey+"/"+k.Name, "the key is a cluster-wide admin from any address",
				"Limit its role or networks: debvisor key set "+k.Name+" --from NETWORK")
		}
	}
}

func (s *scanner) mfa(ctx context.Context, r *Result) {
	roles, users := list[api.Role](ctx, s, r, api.KindRole), list[api.User](ctx, s, r, api.KindUser)
	enrolled := map[string]bool{}
	for _, f := range list[api.Factor](ctx, s, r, api.KindFactor) {
		enrolled[f.Name] = f.Confirmed
	}
	if len(r.Unknown) > 0 {
		return // a hidden enrollment would look like a missing one
	}
	for _, u := range users {
		has := inherited(roles, u.Roles)
		privileged := slices.Contains(has, api.RoleAdmin) || slices.Contains(has, api.RoleOperator)
		if privileged && !enrolled[u.Name] && !u.Disabled && !u.Service && (u.Provider == "" || u.LDAPProvider() != "") {
			r.fail(api.KindUser+"/"+u.Name, "the user has no MFA, and has the roles "+strings.Join(u.Roles, ","),
				"Disable the account, or have the user run: debvisor mfa enable")
		}
	}
}

func (s *scanner) firewalls(ctx context.Context, r *Result) {
	for _, f := range list[api.Firewall](ctx, s, r, api.KindFirewall) {
		for i, rule := range f.Rules {
			onlyGroups := len(rule.Groups) > 0 && len(rule.CIDRs) == 0
			if rule.Direction != api.Ingress || strings.HasPrefix(rule.Protocol, api.ProtocolICMP) || onlyGroups || !anywhere(rule.CIDRs) {
				continue
			}
			if len(rule.Ports) == 0 || slices.ContainsFunc(rule.Ports, hasSensitivePort) {
				r.fail(api.KindFirewall+"/"+api.Key(f.Tenant, f.Name),
					fmt.Sprintf("rule %d admits %s/%s from %s", i+1, cmp.Or(rule.Protocol, api.ProtocolAny),
						cmp.Or(strings.Join(rule.Ports, ","), "all ports"), cmp.Or(strings.Join(rule.CIDRs, ","), "any address")),
					fmt.Sprintf("Replace the rules: debvisor firewall set %s --tenant %s --ingress tcp/PORT@NETWORK", f.Name, f.Tenant))
			}
		}
	}
}

func hasSensitivePort(ports string) bool {
	first, last, _ := api.ParsePorts(ports)
	return slices.ContainsFunc(sensitivePorts, func(port int) bool { return first <= port && port <= last })
}

func (s *scanner) unfilteredVMs(ctx context.Context, r *Result) {
	bridged := map[string]bool{}
	for _, n := range list[api.Network](ctx, s, r, api.KindNetwork) {
		bridged[api.Key(n.Tenant, n.Name)] = n.Driver != api.NetworkNAT && n.Driver != api.NetworkIsolated
	}
	for _, vm := range list[api.VM](ctx, s, r, api.KindVM) {
		for _, nic := range vm.NICs {
			if len(nic.Firewalls) == 0 && bridged[api.Key(vm.Tenant, nic.Network)] {
				r.fail(api.KindVM+"/"+api.Key(vm.Tenant, vm.Name), "the interface on network "+nic.Network+" has no firewall",
					fmt.Sprintf("Run: debvisor vm nic set %s %s --tenant %s --firewall FIREWALL", vm.Name, cmp.Or(nic.MAC, nic.Network), vm.Tenant))
			}
		}
	}
}
