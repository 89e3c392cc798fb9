package input

import (
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
)

func normalizeDNSZone(z *api.DNSZone) {
	z.Domain = domainName(z.Domain)
	z.Nameservers = distinct(z.Nameservers, domainName)
	z.Networks = distinct(z.Networks, strings.TrimSpace)
	z.Notify = distinct(z.Notify, canonicalAddress)
	for _, list := range []*[]string{&z.GuestCIDRs, &z.AllowTransfer, &z.AllowQuery} {
		Networks(*list)
		*list = distinct(*list, canonicalPrefix)
	}
	for i := range z.Keys {
		k := &z.Keys[i]
		k.Name = domainName(k.Name)
		k.Algorithm = domainName(k.Algorithm)
		k.Secret = api.SecretName(k.Secret)
		k.Update = distinct(k.Update, func(pattern string) string {
			if host, err := RelativeDNSHost(pattern, z.Domain); err == nil {
				return host
			}
			return pattern
		})
	}
	if z.SOA != nil {
		z.SOA.Primary = domainName(z.SOA.Primary)
		z.SOA.Contact = contactAddress(z.SOA.Contact)
	}
}

// contactAddress also accepts the form of an SOA record, if its final dot tells it from a mistyped address.
func contactAddress(text string) string {
	if mailbox, domain, ok := strings.Cut(text, "@"); ok {
		return strings.ToLower(mailbox) + "@" + domainName(domain)
	}
	if strings.HasSuffix(domainName(text), ".") || !strings.HasSuffix(text, ".") {
		return text
	}
	return dnstext.Mailbox(text)
}

func normalizeDNSRecord(r *api.DNSRecord) {
	r.Host = hostName(r.Host)
	if r.Host == "" {
		r.Host = api.DNSApex
	}
	if code, ok := dnstext.TypeCode(strings.TrimSpace(r.Type)); ok {
		r.Type = dnstext.Type(code)
	}
	if len(r.Values) <= api.DNSValuesMax {
		r.Values = distinct(r.Values, func(value string) string { return dnstext.Normalize(r.Type, value) })
	}
}

// domainName leaves a malformed name as it was typed. A space or a colon is more likely a mistake than a byte to escape.
func domainName(text string) string {
	text = strings.TrimSpace(text)
	name := dnstext.Name(text)
	if name == "" || strings.HasSuffix(name, ".") || strings.Count(name, `\`) > strings.Count(text, `\`) {
		return text
	}
	return name
}

// hostName keeps a final dot, because only the zone's domain can make such a name relative.
func hostName(text string) string {
	text = strings.TrimSpace(text)
	if strings.HasSuffix(text, ".") {
		return text
	}
	return domainName(text)
}

// RelativeDNSHost normalizes a host. A name with a final dot must be within the domain, and becomes relative to it.
func RelativeDNSHost(text, domain string) (string, *api.Error) {
	host := hostName(text)
	if !strings.HasSuffix(host, ".") {
		return host, nil
	}
	relative, ok := api.DNSHost(domainName(host), domain)
	if !ok || relative == "" {
		return "", api.Invalid("host", "%.80q is outside the zone %s", text, domain).Allow("e.g. www, @ or www.%s.", domain)
	}
	return relative, nil
}

// distinct rewrites each item of a list, and removes repeated ones.
func distinct(list []string, rewrite func(string) string) []string {
	each(list, rewrite)
	seen := map[string]bool{}
	return slices.DeleteFunc(list, func(item string) bool {
		repeated := seen[item]
		seen[item] = true
		return repeated
	})
}

func (f *findings) dnsZone(z *api.DNSZone) {
	f.networks("guest_cidrs", "guests", z.GuestCIDRs)
	f.networks("allow_transfer", "transfer", z.AllowTransfer)
	f.networks("allow_query", "query", z.AllowQuery)
}

// dnsRecord checks the syntax. Whether a relative name is too long with the zone's domain is left to the DNS service.
func (f *findings) dnsRecord(r *api.DNSRecord) {
	for i, value := range r.Values {
		if _, err := dnstext.ParseValue("", r.Type, value); err != nil {
			f.add(api.Invalid(fmt.Sprintf("values[%d]", i), "%v", err).Allow("%s", dnstext.Form(r.Type)), "value", r.Type, value)
		}
	}
}
