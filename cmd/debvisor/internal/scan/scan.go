// Package scan checks the security configuration of the cluster that a client is configured for. It sends only GET requests,
// one at a time, and only to the client's addresses.
package scan

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// Severities of a check.
const (
	Low    = "low"
	Medium = "medium"
	High   = "high"
)

// Severities lists them in ascending order.
func Severities() []string { return []string{Low, Medium, High} }

// Statuses of a check. It passes only if all its evidence was available.
const (
	Passed  = "passed"
	Failed  = "failed"
	Unknown = "unknown"
)

// Categories of the OWASP Top 10.
const (
	accessControl    = "A01:2025 Broken Access Control"
	misconfiguration = "A02:2025 Security Misconfiguration"
	cryptography     = "A04:2025 Cryptographic Failures"
	design           = "A06:2025 Insecure Design"
	authentication   = "A07:2025 Authentication Failures"
	integrity        = "A08:2025 Software or Data Integrity Failures"
	logging          = "A09:2025 Security Logging and Alerting Failures"
)

// Report is the result of a scan.
type Report struct {
	Time       time.Time `json:"time"`
	Addresses  []string  `json:"addresses"`
	Checks     []Result  `json:"checks"`
	NotCovered []string  `json:"not_covered"` // OWASP categories without a check
}

// Result is the outcome of one check.
type Result struct {
	ID       string    `json:"id"`
	Category string    `json:"category"`
	Severity string    `json:"severity"`
	Title    string    `json:"title"`
	Status   string    `json:"status"`
	Findings []Finding `json:"findings,omitzero"`
	Unknown  []string  `json:"unknown,omitzero"` // why evidence is missing; a failed check can be incomplete too
}

// Finding is one weakness.
type Finding struct {
	Subject  string `json:"subject"` // KIND/KEY or a URL
	Evidence string `json:"evidence"`
	Remedy   string `json:"remedy"`
}

type check struct {
	id, category, severity, title string
	run                           func(*scanner, context.Context, *Result)
}

func checks() []check {
	return []check{
		{"anonymous-routes", accessControl, High, "Routes require authentication", (*scanner).routes},
		{"cors", accessControl, Medium, "CORS admits only known origins", (*scanner).cors},
		{"broad-roles", accessControl, Medium, "Roles and keys are not over-broad", (*scanner).broadRoles},
		{"headers", misconfiguration, Medium, "Responses have security headers", (*scanner).headers},
		{"trusted-proxies", misconfiguration, High, "Trusted proxy networks are narrow", (*scanner).proxies},
		{"open-firewalls", misconfiguration, High, "Sensitive ports are restricted", (*scanner).firewalls},
		{"unfiltered-vms", misconfiguration, Medium, "Bridged VMs have a firewall", (*scanner).unfilteredVMs},
		{"tls-version", cryptography, Medium, "Only TLS 1.3 is accepted", (*scanner).tlsVersion},
		{"tls-certificate", cryptography, High, "Certificates are valid and renewed", (*scanner).certificate},
		{"overlay-encryption", cryptography, Medium, "Overlay traffic is encrypted", (*scanner).overlayEncryption},
		{"ssh-algorithms", cryptography, Low, "SSH offers no weak algorithms", (*scanner).sshAlgorithms},
		{"rate-limits", design, Medium, "Rate limits are effective", (*scanner).rateLimits},
		{"mfa", authentication, High, "Local admins and operators use MFA", (*scanner).mfa},
		{"stale-keys", authentication, Medium, "API keys are in use and expire", (*scanner).staleKeys},
		{"ssh-passwords", authentication, High, "SSH logins require a key", (*scanner).sshPasswords},
		{"ssh-root", authentication, Medium, "SSH refuses root logins", (*scanner).sshRoot},
		{"locked-backups", integrity, Medium, "VMs have locked backups", (*scanner).lockedBackups},
		{"audit-retention", logging, Low, "The audit log is kept for 90 days", (*scanner).retention},
	}
}

type scanner struct {
	client  *client.Client
	now     time.Time
	seesAll bool
	cache   map[any]fetched
}

type fetched struct {
	value any
	err   error
}

// Run runs all checks. It fails only if the cluster does not accept the client, or if ctx ends.
func Run(ctx context.Context, c *client.Client, now time.Time) (*Report, error) {
	who, err := c.WhoAmI(ctx)
	if err != nil {
		return nil, err
	}
	s := &scanner{client: c, now: now, cache: map[any]fetched{}}
	s.seesAll = s.readsEverything(ctx, who)
	report := &Report{Time: now.UTC(), Addresses: c.Addresses(), NotCovered: []string{"A03", "A05", "A10"}}
	for _, check := range checks() {
		r := Result{ID: check.id, Category: check.category, Severity: check.severity, Title: check.title, Status: Passed}
		check.run(s, ctx, &r)
		if len(r.Findings) > 0 {
			r.Status = Failed
		} else if len(r.Unknown) > 0 {
			r.Status = Unknown
		}
		report.Checks = append(report.Checks, r)
	}
	return report, ctx.Err()
}

// Count counts the checks with a status and at least a severity.
func (r *Report) Count(status, severity string) (n int) {
	for _, c := range r.Checks {
		if c.Status == status && slices.Index(Severities(), c.Severity) >= slices.Index(Severities(), severity) {
			n++
		}
	}
	return n
}

func (r *Result) fail(subject, evidence, remedy string) {
	r.Findings = append(r.Findings, Finding{subject, api.CleanText(evidence, api.TextLengthMax), remedy})
}

func (r *Result) unknown(format string, args ...any) {
	if reason := api.CleanText(fmt.Sprintf(format, args...), api.TextLengthMax); !slices.Contains(r.Unknown, reason) {
		r.Unknown = append(r.Unknown, reason)
	}
}

// once fetches each piece of evidence only once, however many checks use it.
func once[T any](s *scanner, key any, fetch func() (T, error)) (T, error) {
	got, ok := s.cache[key]
	if !ok {
		got.value, got.err = fetch()
		s.cache[key] = got
	}
	return got.value.(T), got.err
}

type object[T any] interface {
	*T
	api.Object
}

// list returns the objects of a kind in all tenants, and notes in r if some may be missing.
func list[T any, P object[T]](ctx context.Context, s *scanner, r *Result, name string) []T {
	kind, _ := api.LookupKind(name)
	all, err := once(s, name, func() (*client.List[T], error) {
		return client.Resource[T, P](s.client, name).All(ctx, client.ListOptions{All: kind.TenantScope})
	})
	if err != nil {
		r.unknown("cannot list %s: %v", kind.Plural, err)
		return nil
	}
	if !s.seesAll {
		r.unknown("your permissions may hide objects; scan as a cluster-wide auditor or admin without deny rules")
	}
	return all.Items
}

// readsEverything reports whether lists are complete: the API silently omits the objects that a caller may not read.
func (s *scanner) readsEverything(ctx context.Context, who *api.Identity) bool {
	custom := list[api.Role](ctx, s, &Result{}, api.KindRole)
	suffice := func(names []string) bool {
		names = inherited(custom, names)
		for _, name := range names {
			i := slices.IndexFunc(custom, func(r api.Role) bool { return r.Name == name })
			if !slices.Contains(api.BuiltInRoles(), name) && (i < 0 || slices.ContainsFunc(custom[i].Rules, denies)) {
				return false
			}
		}
		return slices.Contains(names, api.RoleAdmin) || slices.Contains(names, api.RoleAuditor)
	}
	owner := func(u api.User) bool { return u.Name == who.Owner && suffice(u.Roles) }
	return len(who.Tenants) == 0 && suffice(who.Roles) &&
		(who.Owner == "" || slices.ContainsFunc(list[api.User](ctx, s, &Result{}, api.KindUser), owner))
}

func denies(rule api.RoleRule) bool { return rule.Effect == "deny" }

// inherited returns the named roles and all that they inherit.
func inherited(custom []api.Role, names []string) []string {
	names = slices.Clone(names)
	for i := 0; i < len(names); i++ {
		for _, role := range custom {
			for _, parent := range role.Inherits {
				if role.Name == names[i] && !slices.Contains(names, parent) {
					names = append(names, parent)
				}
			}
		}
	}
	return names
}
