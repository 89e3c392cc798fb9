package cli

import (
	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

// settingsCommands gives the nouns their "set" commands, and "create" to those that have no hand-written one.
func settingsCommands(a *app, root *cobra.Command) {
	addSettings[api.Config](a, root, api.KindConfig, settable{"cluster", "the cluster", "--cpu-overcommit 2", "", clusterSettings})
	addSettings[api.Network](a, root, api.KindNetwork, settable{"network", "a network", "lan --mtu 9000", "",
		"subnets:subnet\nranges:range"})
	addSettings[api.Firewall](a, root, api.KindFirewall, settable{"firewall", "a firewall", "web --add-ingress tcp/22@10.0.0.0/8", "", ""})
	addSettings[api.Forward](a, root, api.KindForward, settable{"forward", "a forward", "web --vm web2",
		"web --vm web --address 192.0.2.50 --port tcp/443", forwardSettings})
	addSettings[api.Pool](a, root, api.KindPool, settable{"pool", "a storage pool", "local --reserve 20GiB", "",
		"nodes:node\nrbd.monitors:monitor\nrbd.user:user\nrbd.keyring:keyring"})
	addSettings[api.Tenant](a, root, api.KindTenant, settable{"tenant", "a tenant", "shop --quota-vms 20 --quota-memory 64GiB", "",
		tenantSettings})
	addSettings[api.Role](a, root, api.KindRole, settable{"role", "a custom role", "night --add-rule 'verbs=console kinds=vm'",
		"night --inherits viewer \\\n    --rule 'verbs=start,restart kinds=vm'", roleSettings})
	addSettings[api.Board](a, root, api.KindBoard, settable{"bmc", "a node's BMC", "node2 --manual",
		"node2 --driver redfish --address 10.0.9.2 --user ops \\\n    --password-secret bmc/ops", boardSettings})
	addSettings[api.OIDCProvider](a, root, api.KindOIDC, settable{"oidc", "an OIDC provider", "corp --add-grant 'group=dev roles=developer'",
		"corp --issuer https://login.example.com \\\n    --client-id debvisor --grant 'group=ops roles=operator'", oidcSettings})
	addSettings[api.SecretStore](a, root, api.KindSecretStore, settable{"secret-store", "an external secret store", "vault --mount kv",
		"vault --address https://vault.example.com \\\n    --auth-method token --auth-file vault", secretStoreSettings})
	addSettings[api.SecretHook](a, root, api.KindSecretHook, settable{"secret-hook", "a secret hook", "db --restart-vms=false",
		"db --secrets 'db/*' --restart-vms", secretHookSettings})
	addSettings[api.BackupPolicy](a, root, api.KindBackupPolicy, settable{"backup-policy", "a backup policy", "nightly --keep-daily 14",
		"nightly --store main --all-vms \\\n    --cron @daily --keep-daily 7", backupPolicySettings})
	addSettings[api.SoftwareLicense](a, root, api.KindSoftwareLicense, settable{"software-license", "a software license", "db --owned 32",
		"db --vms app=db --metric vcpu --owned 16", softwareLicenseSettings})
	addSettings[api.BackupStore](a, root, api.KindBackupStore, settable{"backup-store", "a backup store", "main --parallel 8", "",
		"parallel number of concurrent scheduled backups (default 4)\ncompression zstd level, 1 to 19 (default 3)"})
	addSettings[api.DevicePool](a, root, api.KindDevicePool, settable{"device-pool", "a device pool", "gpu --tenants default,shop",
		"gpu --model 10de:27b8", devicePoolSettings})
	addSettings[api.Budget](a, root, api.KindBudget, settable{"budget", "a budget", "monthly --month 800", "", ""})
	addSettings[api.ComplianceRule](a, root, api.KindComplianceRule, settable{"compliance rule", "a compliance rule", "prod --enforce refuse",
		"prod --vms env=prod \\\n    --require backup_policy,ha --require-labels owner", complianceRuleSettings})
	addSettings[api.AlertRule](a, root, api.KindAlertRule, settable{"alert rule", "an alert rule", "busy --above 95", "",
		"disabled stop evaluating the rule"})
	addSettings[api.AlertRoute](a, root, api.KindAlertRoute, settable{"alert route", "an alert route", "all --to ops", "", ""})
	addSettings[api.Receiver](a, root, api.KindReceiver, settable{"alert receiver", "a receiver", "ops --url https://ntfy.sh/ops", "", ""})
	addSettings[api.Rotation](a, root, api.KindRotation, settable{"oncall rotation", "a rotation", "ops --shift 14d", "", ""})
	addSettings[api.NodeCost](a, root, api.KindNodeCost, settable{"cost node-cost", "a node cost", "rack --month 120", "", ""})
}

const clusterSettings = `
cpu_overcommit vCPUs per host CPU (default 4)
memory_overcommit ratio of VM memory to host memory (default 1)
memory_reserve memory reserved for each host's own system, e.g. 2GiB
placement_strategy spread (default) or pack
cpu_baseline CPU model of VMs that set none (default: the highest x86-64 level of all nodes)
task_retention how long finished tasks are kept (default 7d)
journal_retention how long the audit log and history are kept (default 365d)
trash_retention how long deleted VMs and volumes are kept; 0s disables the trash (default 24h)
tasks_per_node concurrent tasks per node (default 8)
copies_per_node concurrent volume copies per node (default 8)
moves_per_node concurrent migrations per node during a drain (default 2)
migration_connections parallel connections of each live migration (default 4)
migration_compression compression of migration traffic: none (default) or zstd
migration_network subnet for migration traffic, e.g. 10.9.0.0/24 (default: the cluster addresses)
pool_warn_percent pool usage that raises a warning (default 80)
pool_full_percent pool usage that counts as nearly full (default 90)
voters number of voters: 1, 3, 5 or 7 (default: as many as possible)
trusted_proxies networks of proxies whose X-Forwarded-For header is trusted
origins CORS origins that may call the API
address_rate unauthenticated requests per minute and client address (default 100)
user_rate reads per minute and user (default 6000)
key_rate reads per minute and API key (default 120000)
factor_roles:mfa-roles built-in roles whose users must use MFA
floating_ranges addresses that forwards may use, e.g. 192.0.2.50-192.0.2.99
forward_ports ports that forwards may open on every node, e.g. 20000-29999
api_address cluster address for the API and the panel, which the leader holds
nat_allow private networks that VMs on NAT networks may reach`

const tenantSettings = `
quota.vms maximum number of VMs
quota.cpus maximum number of vCPUs of all VMs
quota.memory maximum memory of all VMs, e.g. 64GiB
quota.disk maximum size of all volumes, e.g. 2TiB
quota.volumes maximum number of volumes
quota.snapshots maximum number of snapshots
quota.keys maximum number of API keys
quota.addresses maximum number of IP addresses`

const roleSettings = `
tenants tenants in which the role exists (default: the whole cluster)
inherits roles whose permissions this role also has
factor_required:mfa-required require MFA for users with this role
rule a rule, e.g. 'verbs=start,stop kinds=vm labels=env=test' or 'effect=deny verbs=delete kinds=*'; may be repeated`

const boardSettings = `
driver redfish or ipmi
address IP address of the BMC, with an optional port
user user name on the BMC
secret:password-secret name of the secret that holds the password; see "debvisor secret put"
secret_tenant tenant of that secret (default "default")
fingerprint SHA-256 fingerprint of the Redfish certificate
ca:ca-file file with the CA certificates for Redfish (default: the node's trust store)
system system ID, if the BMC manages several hosts
uuid system UUID that the BMC reports, if it differs from the firmware's
manual use the BMC only for manual power commands, never for fencing`

const oidcSettings = `
issuer issuer URL, exactly as the provider publishes it
client_id client ID of this cluster at the provider
client_secret:client-secret-name name of the secret that holds the client secret (default: a public client)
secret_tenant tenant of that secret (default "default")
redirect_url https://PANEL/v1/oidc/callback; required to sign in to the panel
scopes scopes in addition to openid and profile
username_claim claim with the user name (default preferred_username)
groups_claim claim with the groups (default groups)
grant roles of a group, e.g. 'group=dev roles=developer tenants=shop'; may be repeated`

const secretStoreSettings = `
address HTTPS URL of Vault or OpenBao
ca:ca-file file with its CA certificates (default: the node's trust store)
namespace Vault namespace
mount mount path of the KV engine (default secret)
prefix path before the tenant's name (default debvisor)
auth.method token, approle or jwt
auth.mount mount path of the auth method (default: the method's name)
auth.role role ID for approle, or role name for jwt
auth.secret:auth-secret-name name of the secret that holds the credential
auth.tenant tenant of that secret (default "default")
auth.file file in each node's credentials directory that holds the credential`

const secretHookSettings = `
secrets names of the secrets to watch, or prefixes followed by *
url HTTPS URL that receives a POST request when one changes
sign_with name of the secret that signs the requests
restart_vms restart running VMs that use the secret`

const backupPolicySettings = `
disabled neither create nor delete backups
vms back up the VMs with these labels, as key=value
all_vms back up every VM of the tenant
store backup store
copy_to second store, which gets a copy of each backup
every interval between backups, e.g. 6h
cron schedule in cron format, e.g. '0 2 * * *' or @daily
time_zone time zone of --cron and --window (default UTC)
window hours in which backups may start, e.g. 22:00-06:00
bandwidth maximum bytes per second and backup, e.g. 100MiB
keep_last keep the last N backups; without any keep rule, all are kept
keep_hourly keep one backup for each of the last N hours
keep_daily keep one backup for each of the last N days
keep_weekly keep one backup for each of the last N weeks
keep_monthly keep one backup for each of the last N months
keep_yearly keep one backup for each of the last N years
rpo maximum age of the newest backup (default: twice the interval)
rto maximum duration of a restore test
test.every interval between automatic restore tests, e.g. 7d`

const softwareLicenseSettings = `
vms labels of the VMs that need the license, as key=value
metric what is counted: host_core, socket, host, vcpu or vm
owned number of units that you own
min_per_socket minimum number of cores counted per socket
min_per_host minimum number of cores counted per host
factor multiplier of the count, e.g. 0.5
vms_per_unit count a host again for every N VMs
nodes labels of the nodes that may run the VMs, as key=value
enforce report, placement (default), or strict, which also restricts failover
reassign_after how long a host still counts after its last VM has left, e.g. 90d
expires last day of the license, e.g. 2027-12-31
cost_month monthly cost of all units`
