package directory

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/go-ldap/ldap/v3"

	"github.com/debvisor/debvisor/api"
)

// membersPerSearch is the number of groups whose parents one search finds.
const membersPerSearch = 50

// CheckDN refuses text that is not a distinguished name.
func CheckDN(dn string) error {
	parsed, err := ldap.ParseDN(dn)
	if err == nil && len(parsed.RDNs) == 0 {
		return errors.New("it is empty")
	}
	return err
}

// CanonicalDN is equal for DNs that differ only in case, in escaping, or in spaces around their separators.
func CanonicalDN(dn string) string {
	parsed, err := ldap.ParseDN(dn)
	if err != nil {
		return dn
	}
	for _, rdn := range parsed.RDNs {
		for _, a := range rdn.Attributes {
			a.Value = strings.Map(foldCase, a.Value)
		}
	}
	return parsed.String()
}

// foldCase leaves letters such as the Kelvin sign alone. A directory may keep them apart from "k", so they must not match it.
func foldCase(r rune) rune {
	if lower := unicode.ToLower(r); unicode.ToUpper(lower) == r {
		return lower
	}
	return r
}

// Membership is the groups of a user, and the grant that they lead to.
type Membership struct {
	Groups []string // DNs, direct groups first
	Grant  int      // index in the provider's grants; -1: none matches
	Entry  api.LDAPEntry

	primary string // DN of the primary group
}

// Membership finds the direct and nested groups of a user. An incomplete result is an error, because it could select another grant.
func (c *Conn) Membership(u *User) (*Membership, error) {
	primary, err := c.primaryGroup(u)
	if err != nil {
		return nil, err
	}
	levels, err := c.groupLevels(u, primary)
	if err != nil {
		return nil, err
	}
	m := &Membership{Groups: slices.Concat(levels...), Grant: -1, Entry: api.LDAPEntry{DN: u.DN, Login: u.Login}, primary: primary}
	depths := map[string]int{}
	spellings := map[string]string{}
	for depth, level := range levels {
		for _, dn := range level {
			key := CanonicalDN(dn)
			depths[key] = depth
			spellings[key] = dn
		}
	}
	m.Grant = slices.IndexFunc(c.provider.Grants, func(g api.LDAPGrant) bool {
		return g.Group == api.LDAPEveryone || spellings[CanonicalDN(g.Group)] != ""
	})
	if m.Grant < 0 || c.provider.Grants[m.Grant].Group == api.LDAPEveryone {
		return m, nil
	}
	granted := CanonicalDN(c.provider.Grants[m.Grant].Group)
	m.Entry.Chain, err = c.chainTo(spellings[granted], levels[:depths[granted]])
	if err != nil {
		return nil, err
	}
	m.Entry.Primary = m.Entry.Chain[0] == primary
	return m, nil
}

// groupLevels returns the user's direct groups, then the groups of those, and so on. Each group appears once, so cycles end.
func (c *Conn) groupLevels(u *User, primary string) (levels [][]string, err error) {
	level, err := c.groups(c.memberFilter(u.Login, u.DN))
	if err != nil {
		return nil, err
	}
	if primary != "" {
		level = append(level, primary)
	}
	seen := map[string]bool{}
	for {
		level = slices.DeleteFunc(level, func(dn string) bool { return seen[dn] })
		slices.Sort(level)
		level = slices.Compact(level)
		for _, dn := range level {
			seen[dn] = true
		}
		switch {
		case len(level) == 0:
			return levels, nil
		case len(seen) > api.LDAPGroupsMax:
			return nil, api.Errorf(api.CodeForbidden, "the user is in more than %d groups", api.LDAPGroupsMax)
		case len(levels) == api.LDAPNestingMax:
			return nil, api.Errorf(api.CodeForbidden, "the user's groups are nested more than %d levels deep", api.LDAPNestingMax)
		}
		levels = append(levels, level)
		level, err = c.parents(level)
		if err != nil {
			return nil, err
		}
	}
}

func (c *Conn) parents(groups []string) (parents []string, err error) {
	for members := range slices.Chunk(groups, membersPerSearch) {
		found, err := c.groups(c.memberFilter("", members...))
		if err != nil {
			return nil, err
		}
		parents = append(parents, found...)
	}
	return parents, nil
}

func (c *Conn) groupBase() string { return cmp.Or(c.provider.GroupBase, c.provider.Base) }

func (c *Conn) groups(filter string) (dns []string, err error) {
	entries, err := c.search(c.groupBase(), filter, noAttributes)
	for _, e := range entries {
		dns = append(dns, e.DN)
	}
	return dns, err
}

// memberFilter matches the groups that list one of the DNs, or the login if there is one.
func (c *Conn) memberFilter(login string, dns ...string) string {
	var terms []string
	for _, dn := range dns {
		terms = append(terms, equals("member", dn))
		if !c.activeDirectory() {
			terms = append(terms, equals("uniqueMember", dn))
		}
	}
	if login != "" && !c.activeDirectory() {
		terms = append(terms, equals("memberUid", login))
	}
	return "(|" + strings.Join(terms, "") + ")"
}

// chainTo picks one group of each level, so that each is a member of the next. It bisects, because member lists can be huge.
func (c *Conn) chainTo(group string, levels [][]string) ([]string, error) {
	chain := []string{group}
	for _, candidates := range slices.Backward(levels) {
		for len(candidates) > 1 {
			half := min(len(candidates)/2, membersPerSearch)
			listed, err := c.matches(chain[0], c.memberFilter("", candidates[:half]...))
			if err != nil {
				return nil, err
			}
			if listed {
				candidates = candidates[:half]
			} else {
				candidates = candidates[half:]
			}
		}
		chain = slices.Insert(chain, 0, candidates[0])
	}
	return chain, nil
}

// groupSID replaces the last part of a user's SID, its relative ID, with that of a group; nil if either is malformed.
func groupSID(user []byte, relativeID string) []byte {
	const headerBytes, partBytes = 8, 4
	id, err := strconv.ParseUint(relativeID, 10, 32)
	if err != nil || len(user) < headerBytes+partBytes {
		return nil
	}
	return binary.LittleEndian.AppendUint32(slices.Clone(user[:len(user)-partBytes]), uint32(id))
}

// primaryGroup finds the one group in Active Directory that does not list the user, usually Domain Users. It searches the
// whole domain, because that group is often outside the base and nested into groups inside it.
func (c *Conn) primaryGroup(u *User) (string, error) {
	if u.primaryGroup == nil {
		return "", nil
	}
	domain, err := ldap.ParseDN(u.DN)
	if err != nil {
		return "", fmt.Errorf("parse the user's DN: %w", err)
	}
	domain.RDNs = slices.DeleteFunc(domain.RDNs, func(r *ldap.RelativeDN) bool { return !strings.HasPrefix(r.String(), "dc=") })
	entries, err := c.sample(domain.String(), ldap.ScopeWholeSubtree, equalsBytes("objectSid", u.primaryGroup), noAttributes)
	if len(entries) != 1 {
		return "", err
	}
	return entries[0].DN, nil
}

// within reports whether a DN is base or below it.
func within(dn, base string) bool {
	inner, err := ldap.ParseDN(dn)
	if err != nil {
		return false
	}
	outer, err := ldap.ParseDN(base)
	return err == nil && (outer.EqualFold(inner) || outer.AncestorOfFold(inner))
}

// CheckSettings lists the bases and granted groups of the provider that cannot work.
func (c *Conn) CheckSettings() (problems []string, err error) {
	users, err := c.sample(c.provider.Base, ldap.ScopeWholeSubtree, c.userFilter(""), noAttributes)
	if err != nil {
		return nil, err
	}
	if len(users) == 0 {
		problems = append(problems, "the service account sees no user below "+c.provider.Base)
	}
	for _, g := range c.provider.Grants {
		if g.Group == api.LDAPEveryone {
			continue
		}
		visible, err := c.matches(g.Group, "(objectClass=*)")
		switch {
		case err != nil:
			return nil, err
		case !visible:
			problems = append(problems, "group "+g.Group+" does not exist, or the service account cannot read it")
		case !within(g.Group, c.groupBase()):
			problems = append(problems, "group "+g.Group+" is not below "+c.groupBase()+"; set group_base")
		}
	}
	return problems, nil
}
