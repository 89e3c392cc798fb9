package api

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// KindLDAP is the kind of LDAPProvider.
const KindLDAP = "ldap_provider"

// Only admins can change a provider, because its grants can make anybody an admin.
var ldapKind = describe[LDAPProvider](Kind{Name: KindLDAP, Plural: "ldap_providers", UserEdits: true, Access: AuditorsRead, Since: 3}).
	filtersBy("grants.tenants")

// Limits of LDAP providers.
const (
	LDAPProvidersMax   = 16
	LDAPURLsMax        = 4
	LDAPGrantsMax      = 128
	LDAPDNLengthMax    = 1024 // bytes
	LDAPLoginLengthMax = 256  // bytes of the name that a user signs in with
	LDAPGroupsMax      = 2000 // of one user, including nested ones
	LDAPNestingMax     = 16   // levels of groups

	LDAPCheckIntervalDefault = 15 * time.Minute
	LDAPCheckIntervalMin     = 10 * time.Second
	LDAPCheckIntervalMax     = 24 * time.Hour
)

// Schemas of a directory.
const (
	LDAPActiveDirectory = "active_directory"
	LDAPOpenLDAP        = "openldap"
)

// LDAPEveryone is the group of a grant that matches every user.
const LDAPEveryone = "*"

// LDAPProviderPrefix precedes the name of an LDAP provider in User.Provider. No OIDC provider can have such a name.
const LDAPProviderPrefix = "ldap:"

// LDAPProvider lets the users of an LDAP directory or Active Directory sign in. The first grant that matches one of a user's
// groups sets that user's roles; a user without a matching grant cannot sign in.
type LDAPProvider struct {
	Meta
	// servers of one directory: ldaps://HOST, or ldap://HOST for StartTLS
	URLs         []string `json:"urls"`
	Schema       string   `json:"schema"`                                 // type of the directory
	Base         string   `json:"base"`                                   // DN below which users are searched, e.g. dc=example,dc=com
	BindDN       string   `json:"bind_dn"`                                // service account that reads users and groups
	BindSecret   string   `json:"bind_secret" hcl:"secret"`               // secret that holds the password of the service account
	SecretTenant string   `json:"secret_tenant,omitzero" refers:"tenant"` // tenant of bind_secret; empty: default
	CA           string   `json:"ca,omitzero"`                            // CA certificates (PEM); empty: the node's trust store
	GroupBase    string   `json:"group_base,omitzero"`                    // DN below which groups are searched; empty: the same as for users
	// attribute with the sign-in name; empty: uid, or sAMAccountName and userPrincipalName in Active Directory
	UserAttribute string        `json:"user_attribute,omitzero"`
	CheckInterval time.Duration `json:"check_interval_ns,omitzero"` // time between checks of the known users; default 15m
	Grants        []LDAPGrant   `json:"grants" hcl:"grant"`         // roles for the members of each group; the first match applies
}

// LDAPGrant assigns roles to the direct and nested members of a group.
type LDAPGrant struct {
	Group   string   `json:"group" hcl:"label"`                // DN of the group; "*" matches all users
	Roles   []string `json:"roles" refers:"role"`              // roles of its members
	Tenants []string `json:"tenants,omitzero" refers:"tenant"` // tenants in which the roles apply; default: all, and cluster-wide objects
}

// Credential is the key of the secret with the service account's password.
func (l *LDAPProvider) Credential() string {
	return Key(cmp.Or(l.SecretTenant, DefaultTenant), l.BindSecret)
}

// Validate implements Object. It never quotes a URL or the secret, because a user may have put a password there.
func (l *LDAPProvider) Validate() error { return l.validateWith(problems{}) }

func (l *LDAPProvider) validateWith(p problems) error {
	l.check(&p, false)
	l.checkURLs(&p)
	checkOneOf(&p, "schema", l.Schema, LDAPActiveDirectory, LDAPOpenLDAP)
	checkDN(&p, "base", l.Base)
	if l.GroupBase != "" {
		checkDN(&p, "group_base", l.GroupBase)
	}
	if strings.TrimSpace(l.BindDN) == "" {
		_ = p.add("bind_dn", "is missing").Allow("the DN of a service account, or NAME@DOMAIN in Active Directory")
	}
	checkText(&p, "bind_dn", l.BindDN, LDAPDNLengthMax)
	if p.checkSecret("bind_secret", l.BindSecret) != nil {
		_ = p.add("bind_secret", "is not the name of a secret of the cluster").Do("store the password first: debvisor secret put NAME")
	}
	if l.SecretTenant != "" {
		p.addErr(CheckName("secret_tenant", l.SecretTenant))
	}
	checkCertificates(&p, "ca", l.CA)
	if l.UserAttribute != "" && !isLDAPAttribute(l.UserAttribute) {
		_ = p.add("user_attribute", "is not the name of an attribute").Allow("letters, digits and hyphens, e.g. mail")
	}
	checkSpan(&p, "check_interval_ns", l.CheckInterval, LDAPCheckIntervalMin, LDAPCheckIntervalMax)
	l.checkGrants(&p)
	return p.err()
}

func (l *LDAPProvider) checkURLs(p *problems) {
	if len(l.URLs) == 0 || len(l.URLs) > LDAPURLsMax {
		_ = p.add("urls", "has %d entries", len(l.URLs)).Allow("1 to %d", LDAPURLsMax)
		return
	}
	for i, text := range l.URLs {
		switch {
		case !isLDAPURL(text):
			_ = p.add("urls", "entry %d is not the URL of an LDAP server", i+1).Allow("ldaps://HOST[:PORT], or ldap://HOST[:PORT] for StartTLS")
		case slices.Contains(l.URLs[:i], text):
			_ = p.add("urls", "entry %d is a duplicate", i+1).Allow("each server once")
		}
	}
}

func isLDAPURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || CleanText(text, TextLengthMax) != text || u.Scheme != "ldap" && u.Scheme != "ldaps" || u.Hostname() == "" {
		return false
	}
	port, err := strconv.ParseUint(cmp.Or(u.Port(), "389"), 10, 16)
	return err == nil && port != 0 && strings.EqualFold(strings.TrimSuffix(text, "/"), u.Scheme+"://"+u.Host)
}

func isLDAPAttribute(name string) bool {
	return len(name) <= NameLengthMax && !strings.ContainsFunc(name, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '-'
	})
}

// checkDN finds the obvious mistakes. The API also parses a DN before it saves one.
func checkDN(p *problems, field, dn string) {
	if !strings.Contains(dn, "=") {
		_ = p.add(field, "%q is not a distinguished name (DN)", CleanText(dn, NameLengthMax)).Allow("e.g. ou=it,dc=example,dc=com")
		return
	}
	checkText(p, field, dn, LDAPDNLengthMax)
}

func (l *LDAPProvider) checkGrants(p *problems) {
	if len(l.Grants) == 0 || len(l.Grants) > LDAPGrantsMax {
		_ = p.add("grants", "has %d entries", len(l.Grants)).Allow("1 to %d", LDAPGrantsMax)
		return
	}
	for i, g := range l.Grants {
		at := fmt.Sprintf("grants[%d].", i)
		if g.Group != LDAPEveryone {
			checkDN(p, at+"group", g.Group)
		} else if i < len(l.Grants)-1 {
			_ = p.add(at+"group", "matches all users, so later grants would never apply").Allow(`"*" in the last grant`)
		}
		if len(g.Roles) == 0 || len(g.Roles) > UserRolesMax {
			_ = p.add(at+"roles", "has %d names", len(g.Roles)).Allow("1 to %d", UserRolesMax)
		}
		for _, role := range g.Roles {
			p.addErr(CheckName(at+"roles", role))
		}
		checkReach(p, g.Tenants, nil)
	}
}

// LDAPProvider is the name of the user's LDAP provider; empty for other users.
func (u *User) LDAPProvider() string {
	if name, ok := strings.CutPrefix(u.Provider, LDAPProviderPrefix); ok {
		return name
	}
	return ""
}

// Reasons for which the cluster disables an LDAP user.
const (
	LDAPRemoved         = "removed"
	LDAPDisabled        = "disabled"
	LDAPNoGrant         = "no_grant"
	LDAPProviderDeleted = "provider_deleted"
)

// LDAPEntry is where a user was last seen in the directory. With it, a check can tell a removal from lost read permissions.
type LDAPEntry struct {
	DN    string `json:"dn"`
	Login string `json:"login"`
	// DNs of the groups that lead from the user to the granted group, which is the last; empty: the grant for all users
	Chain   []string `json:"chain,omitzero"`
	Primary bool     `json:"primary,omitzero"` // the first is the user's primary group in Active Directory
}

// LDAPAccount is the cluster's internal record about the LDAP user of the same name.
type LDAPAccount struct {
	Meta
	Entry LDAPEntry `json:"entry"`
	// why the cluster disabled the user; empty: the user is enabled, or an admin disabled it
	DisabledReason string `json:"disabled_reason,omitzero"`
}

// Validate implements Object.
func (a *LDAPAccount) Validate() error {
	var p problems
	a.check(&p, false)
	checkOneOf(&p, "disabled_reason", a.DisabledReason, "", LDAPRemoved, LDAPDisabled, LDAPNoGrant, LDAPProviderDeleted)
	if len(a.Entry.Chain) > LDAPNestingMax {
		_ = p.add("entry.chain", "has %d groups", len(a.Entry.Chain)).Allow("at most %d", LDAPNestingMax)
	}
	for _, name := range append([]string{a.Entry.DN, a.Entry.Login}, a.Entry.Chain...) {
		if name == "" || len(name) > LDAPDNLengthMax {
			_ = p.add("entry", "has a name of %d bytes", len(name)).Allow("1 to %d", LDAPDNLengthMax)
		}
	}
	return p.err()
}

// LDAPTestRequest asks for the steps of a sign-in.
type LDAPTestRequest struct {
	User     string `json:"user"`              // name in the directory
	Password string `json:"password,omitzero"` // empty: skip the password check
}

// LDAPTest explains a sign-in, without creating a user or a session.
type LDAPTest struct {
	OK    bool       `json:"ok"`   // the user could sign in
	Node  string     `json:"node"` // node that contacted the directory
	Steps []LDAPStep `json:"steps"`
}

// Results of an LDAPStep.
const (
	LDAPStepOK      = "ok"
	LDAPStepWarning = "warning"
	LDAPStepFailed  = "failed"
	LDAPStepSkipped = "skipped"
)

// LDAPStep is one step of a sign-in.
type LDAPStep struct {
	Name   string `json:"name"`
	Result string `json:"result"`
	Detail string `json:"detail"`
	Next   string `json:"next,omitzero"` // how to fix a failure

	Hint    string       `json:"hint,omitzero"`    // the next step without commands and flags; absent: it has none
	Command *AdviceParts `json:"command,omitzero"` // the command in the next step
}

// CheckLDAPLogin checks a name that a user signs in with. It does not quote the name, which may be a mistyped password.
func CheckLDAPLogin(name string) error {
	if strings.TrimSpace(name) == "" || CleanText(name, LDAPLoginLengthMax) != name {
		return Invalid("user", "is not a user name").Allow("1 to %d bytes of printable text", LDAPLoginLengthMax)
	}
	return nil
}
