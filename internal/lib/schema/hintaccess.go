package schema

const builtInRoles = "admin operator developer viewer auditor"

func accessHints() map[string]kindHints {
	return map[string]kindHints{
		"tenant": {summary: "A tenant owns VMs, networks and volumes, and can have a quota.",
			common: "parent description default_pool quota", fields: fieldHints{
				"quota":           {help: "limits of the tenant and its descendants; an empty field means no limit"},
				"quota.cpus":      {label: "vCPUs"},
				"quota.keys":      {label: "API keys"},
				"quota.addresses": {label: "IP addresses"},

				"quota.backup_data_bytes": {help: "data of all backups, each counted in full, before deduplication and compression"},
			}},
		"role": {summary: "A role is a set of rules that allow or deny actions.",
			common: "description inherits tenants rules", fields: fieldHints{
				"tenants":             {help: "empty: cluster-wide; later, tenants can only be removed, which cannot be undone"},
				"inherits":            {suggested: builtInRoles},
				"factor_required":     {label: "Require MFA"},
				"rules":               {common: "effect verbs kinds"},
				"rules.verbs":         {label: "Actions", help: "* stands for all actions"},
				"rules.kinds":         {help: "* stands for all kinds"},
				"rules.windows":       {label: "Time windows", multiline: true},
				"rules.second_factor": {label: "MFA"},
			}},
		"user": {summary: "A user has the permissions of its roles. Set the password on the user's page.",
			common: "full_name roles tenants service", fields: fieldHints{
				"roles":           {suggested: builtInRoles},
				"service":         {label: "Service account", immutable: true},
				"factor_required": {label: "Require MFA"},
			}},
		"destination": {summary: "A destination lets integrations reach a server with a private address or a private CA.",
			common: "address ca allow_http", fields: fieldHints{
				"ca":         {multiline: true},
				"allow_http": {label: "Allow HTTP"},
			}},
		"oidc_provider": {summary: "An OpenID Connect provider lets users sign in with their company account.",
			common: "issuer client_id client_secret redirect_url grants", fields: fieldHints{
				"issuer":       {label: "Issuer URL"},
				"grants":       {help: "roles for the members of each group"},
				"grants.roles": {suggested: builtInRoles},
			}},
		"ldap_provider": {summary: "An LDAP provider lets users sign in with their Active Directory or OpenLDAP account.",
			common: "urls schema base bind_dn bind_secret ca grants", fields: fieldHints{
				"urls":         {label: "Server URLs"},
				"schema":       {titles: map[string]string{"active_directory": "Active Directory", "openldap": "OpenLDAP"}},
				"base":         {label: "Base DN"},
				"bind_dn":      {label: "Bind DN"},
				"ca":           {multiline: true},
				"group_base":   {label: "Group base DN"},
				"grants.roles": {suggested: builtInRoles},
			}},
		"compliance_rule": {summary: "A compliance rule reports or refuses VMs that lack a required setting.",
			common: "enforce all_vms vms require require_labels max_score", fields: withExceptions(fieldHints{
				"all_vms": {help: "otherwise, select VMs by their labels"},
				"vms":     {when: "all_vms=", required: true},
				"except":  {label: "Exempt VMs", selects: "vm"},
				"enforce": {label: "Enforcement"},
				"require": {label: "Requirements", help: "settings that each VM must have", titles: map[string]string{
					"backup_policy": "Backup policy", "ha": "HA", "firewall": "Firewall", "protected": "Protected", "secure_boot": "Secure Boot",
					"signed_image": "Signed image"}},
				"require_labels": {label: "Required labels"},
				"max_score":      {label: "Highest allowed score", help: "vulnerability score, 0 to 10; an unknown score fails"},
			})},
	}
}

func secretHints() map[string]kindHints {
	return map[string]kindHints{
		"secret_store": {summary: "A secret store lets VMs use secrets from Vault or OpenBao.",
			common: "address auth", fields: fieldHints{
				"ca":                    {multiline: true},
				"auth":                  {label: "Authentication", common: "method role secret file"},
				"auth.method":           {initial: "token"},
				"auth.role":             {when: "method=approle|jwt"},
				"auth.secret auth.file": {oneOf: "Credential"},
			}},
		"secret_hook": {summary: "A secret hook calls a webhook or restarts VMs when a secret changes.",
			fields: fieldHints{"sign_with": {label: "Signing key", when: "url=*"},
				"one_at_a_time": {byDefault: "true", when: "restart_vms=*"}}},
		"acme_certificate": {summary: "An ACME certificate secures the panel and the API, e.g. with Let's Encrypt.",
			common: "names directory email challenge dns accept_terms", fields: fieldHints{
				"names":     {label: "DNS names"},
				"directory": {label: "Directory URL", suggested: "https://acme-v02.api.letsencrypt.org/directory"},
				"dns": {label: "DNS updates", help: "the challenge is published with RFC 2136", when: "challenge=dns-01", required: true,
					common: "server zone key_name secret"},
				"port": {when: "challenge=http-01|tls-alpn-01"},
			}},
		"service_certificate": {summary: "A service certificate is issued and renewed for another service on the nodes.",
			common: "names directory reload nodes", fields: fieldHints{
				"names":  {label: "DNS names"},
				"reload": {label: "Reload command", command: true},
			}},
	}
}

func costHints() map[string]kindHints {
	return map[string]kindHints{
		"cost_config": {summary: "Electricity prices and emissions for cost reports.",
			common: "kwh_price grams_per_kwh pue bmc_power", fields: fieldHints{
				"kwh_price":         {label: "Price per kWh"},
				"kwh_price_by_hour": {label: "Price per kWh by hour"},
				"bmc_power":         {label: "Read power from BMCs"},
			}},
		"price_book": {summary: "A price book has the rates that tenants are charged.", fields: fieldHints{
			"rates":                 {common: "from cpu_hour memory_gib_hour disk_gib_month"},
			"rates.from":            {label: "Valid from"},
			"rates.pools":           {label: "Disk price by pool"},
			"rates.stopped_percent": {label: "Stopped VMs (%)"},
		}},
		"node_cost": {summary: "A node cost is the monthly cost of running some nodes.",
			common: "month watts nodes", fields: fieldHints{"month": {label: "Monthly cost"}}},
		"budget": {summary: "A budget raises alerts or refuses growth when a tenant's monthly cost reaches an amount.",
			common: "month then warn", fields: fieldHints{
				"month": {label: "Monthly amount"},
				"warn":  {label: "Warn at (%)"},
				"then":  {label: "When exceeded", titles: map[string]string{"alert": "Alert", "refuse_growth": "Refuse growth"}},
			}},
		"software_license": {summary: "A software license counts and limits the hosts, cores or VMs that run a product.",
			common: "metric owned enforce vms", fields: fieldHints{
				"owned":                       {label: "Units owned"},
				"enforce":                     {label: "Enforcement"},
				"cost_month":                  {label: "Monthly cost"},
				"min_per_host min_per_socket": {when: "metric=host_core"},
			}},
		"license_issuer": {summary: "A license issuer is a public key that verifies the licenses of tenants.",
			fields: fieldHints{"public_key": {multiline: true}}},
		"license": {summary: "A license is a signed token that grants features and limits to a tenant.",
			fields: fieldHints{"token": {multiline: true}}},
	}
}
