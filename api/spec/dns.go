package spec

import (
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
)

// withDNSSeconds lets the durations of DNS objects be written as in a zone file, e.g. 300 or "1W".
func withDNSSeconds(kind string, s shape, v cty.Value) cty.Value {
	if s != duration || kind != api.KindDNSZone && kind != api.KindDNSRecord {
		return v
	}
	text, _ := decodeText(v) // decodeDuration reports other types
	if seconds, ok := dnstext.ParseTTL(text); ok {
		return cty.StringVal(fmt.Sprintf("%ds", seconds))
	}
	return v
}

// dnsRecordsLast orders blocks so that a record can look up the domain of a zone that is declared after it.
func dnsRecordsLast(blocks []*hclsyntax.Block) []*hclsyntax.Block {
	var others, records []*hclsyntax.Block
	for _, b := range blocks {
		if b.Type == api.KindDNSRecord {
			records = append(records, b)
		} else {
			others = append(others, b)
		}
	}
	return append(others, records...)
}

// resolveDNSHost remembers the domain of a zone, and makes the absolute host of a record relative to it.
func (p *parser) resolveDNSHost(o api.Object) *api.Error {
	if z, ok := o.(*api.DNSZone); ok {
		p.domains[api.Key(z.Tenant, z.Name)] = z.Domain
	}
	record, ok := o.(*api.DNSRecord)
	if !ok || !strings.HasSuffix(record.Host, ".") {
		return nil
	}
	key := api.Key(record.Tenant, record.Zone)
	domain, known := p.domains[key]
	if !known && p.options.DNSDomain != nil {
		domain = p.options.DNSDomain(record.Tenant, record.Zone)
		p.domains[key] = domain
	}
	if domain == "" {
		return api.Invalid("host", "%.80q is an absolute name, and the domain of dns_zone %.64q is unknown", record.Host, record.Zone).
			Do("check the zone's name, or use a relative host such as www")
	}
	var refusal *api.Error
	record.Host, refusal = input.RelativeDNSHost(record.Host, domain)
	return refusal
}
