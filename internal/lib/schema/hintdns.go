package schema

import (
	"strings"

	"github.com/debvisor/debvisor/api"
)

func dnsHints() map[string]kindHints {
	return map[string]kindHints{
		"dns_zone": {summary: "A DNS zone is a domain that the cluster's nodes answer for. It can publish the addresses of VMs.",
			common: "domain nameservers networks dnssec",
			sections: []section{
				{"Automatic records", "forwards guest_cidrs"},
				{"Secondaries and access", "notify allow_transfer allow_query keys"},
			},
			fields: fieldHints{
				"domain":         {immutable: true},
				"nameservers":    {label: "Name servers"},
				"dnssec":         {label: "DNSSEC"},
				"forwards":       {label: "Publish all forwards"},
				"guest_cidrs":    {label: "Networks of reported addresses"},
				"notify":         {label: "Secondaries"},
				"allow_transfer": {label: "Allow transfers from"},
				"allow_query":    {label: "Allow queries from"},
				"keys":           {label: "TSIG keys"},
				"soa":            {label: "SOA record"},
				"soa.min_serial": {label: "Minimum serial"},
			}},
		"dns_record": {summary: "A DNS record has all values of one host and type in a zone.",
			common: "zone host type values ttl_ns",
			fields: fieldHints{
				"type":   {suggested: strings.Join(api.DNSRecordTypes(), " ")},
				"values": {required: true, multiline: true},
			}},
	}
}
