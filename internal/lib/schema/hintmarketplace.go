package schema

import "maps"

func marketplaceHints() map[string]kindHints {
	return map[string]kindHints{
		"catalog": {summary: "A catalog is a list of apps that a trusted publisher has signed.",
			common: "url keys tenants approved", fields: fieldHints{
				"keys":                        {label: "Public keys"},
				"approved approvals.approved": {label: "Approved versions"},
				"approvals":                   {label: "Tenant approvals", help: "replace the approved versions for single tenants"},
				"approvals.name":              {label: "Tenant"},
				"withdrawn":                   {label: "Withdrawn versions"},
			}},
		"vuln_config": {summary: "Settings of the vulnerability feed, its alerts and cluster-wide exceptions.",
			common: "auto_update distributions alert_above accept", fields: withExceptions(fieldHints{
				"auto_update":     {label: "Automatic updates"},
				"update_every_ns": {label: "Update interval"},
				"distributions": {help: "feeds to download; default: all", titles: map[string]string{
					"debian": "Debian", "ubuntu": "Ubuntu", "almalinux": "AlmaLinux", "rocky": "Rocky Linux", "alpine": "Alpine"}},
				"osv_url": {label: "OSV mirror"},
				"kev_url": {label: "KEV mirror"},
			})},
	}
}

// withExceptions adds the hints for accepted vulnerabilities.
func withExceptions(hints fieldHints) fieldHints {
	maps.Copy(hints, fieldHints{
		"accept":       {label: "Exceptions"},
		"accept.name":  {label: "Vulnerability"},
		"accept.until": {label: "Expires"},
	})
	return hints
}
