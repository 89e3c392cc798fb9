package cli

import "github.com/debvisor/debvisor/api"

// settables has the texts of the generated commands, by kind. A kind needs no entry.
func settables() map[string]settable {
	return map[string]settable{
		api.KindConfig: {"cluster", "the cluster", "--cpu-overcommit 2", "", clusterSettings},
		api.KindNetwork: {"network", "a network", "lan --mtu 9000", "",
			"subnets:subnet\nranges:range"},
		api.KindFirewall: {"firewall", "a firewall", "web --add-ingress tcp/22@10.0.0.0/8", "", "rule:-"},
		api.KindForward: {"forward", "a forward", "web --vm web2",
			"web --vm web --address 192.0.2.50 --port tcp/443", forwardSettings},
		api.KindDNSZone: {"dns zone", "a DNS zone", "shop --dnssec",
			"shop --domain shop.example.com \\\n    --nameservers ns1.example.com,ns2.example.com --networks lan", dnsZoneSettings},
		api.KindDNSRecord: {noun: "dns record"},
		api.KindPool: {"pool", "a storage pool", "local --reserve 20GiB", "",
			"nodes:node\nrbd.monitors:monitor\nrbd.user:user\nrbd.keyring:keyring\n" +
				"rbd.ceph_pool:-\nrbd.namespace:-\nlvm.volume_group:-\nlvm.thin_pool:-\nzfs.dataset:-\n" +
				"san.volume_group:-\nsan.maintenance:maintenance"},
		api.KindTenant: {"tenant", "a tenant", "shop --quota-vms 20 --quota-memory 64GiB", "",
			tenantSettings},
		api.KindRole: {"role", "a custom role", "night --add-rule 'verbs=console kinds=vm'",
			"night --inherits viewer \\\n    --rule 'verbs=start,restart kinds=vm'", roleSettings},
		api.KindBoard: {"bmc", "a node's BMC", "node2 --manual",
			"node2 --driver redfish --address 10.0.9.2 --user ops \\\n    --password-secret bmc/ops", boardSettings},
		api.KindDestination: {"destination", "a destination", "relay --ca-file office-ca.pem",
			"relay --address mail.example.com:587", destinationSettings},
		api.KindOIDC: {"oidc", "an OIDC provider", "corp --add-grant 'group=dev roles=developer'",
			"corp --issuer https://login.example.com \\\n    --client-id debvisor --grant 'group=ops roles=operator'", oidcSettings},
		api.KindLDAP: {"ldap", "an LDAP provider", "corp --add-grant 'group=cn=dev,dc=corp roles=developer'",
			"corp --url ldaps://dc1.example.com \\\n    --schema active_directory --base dc=example,dc=com \\\n" +
				"    --bind-dn debvisor@example.com --bind-secret-name ldap \\\n" +
				"    --grant 'group=cn=ops,dc=example,dc=com roles=operator'", ldapSettings},
		api.KindSecretStore: {"secret-store", "an external secret store", "vault --mount kv",
			"vault --address https://vault.example.com \\\n    --auth-method token --auth-file vault", secretStoreSettings},
		api.KindSecretHook: {"secret-hook", "a secret hook", "db --restart-vms=false",
			"db --secrets 'db/*' --restart-vms", secretHookSettings},
		api.KindBackupPolicy: {"backup-policy", "a backup policy", "nightly --keep-daily 14",
			"nightly --store main --all-vms \\\n    --cron @daily --keep-daily 7", backupPolicySettings},
		api.KindSoftwareLicense: {"software-license", "a software license", "db --owned 32",
			"db --vms app=db --metric vcpu --owned 16", softwareLicenseSettings},
		api.KindBackupStore: {"backup-store", "a backup store", "main --parallel 8", "",
			backupStoreSettings},
		api.KindDevicePool: {"device-pool", "a device pool", "gpu --tenants default,shop",
			"gpu --model 10de:27b8", devicePoolSettings},
		api.KindCatalog: {"catalog", "a catalog", "corp --approved wiki@1.4.0",
			"corp --url https://apps.example.com/index.json \\\n    --keys PUBLIC_KEY", catalogSettings},
		api.KindBudget: {"budget", "a budget", "monthly --month 800", "", ""},
		api.KindComplianceRule: {"compliance rule", "a compliance rule", "prod --enforce refuse",
			"prod --vms env=prod \\\n    --require backup_policy,ha --require-labels owner", complianceRuleSettings},
		api.KindAlertRule: {"alert rule", "an alert rule", "busy --above 95", "",
			"disabled stop evaluating the rule\nnodes watch only the nodes with these labels, as key=value"},
		api.KindAlertRoute: {"alert route", "an alert route", "all --to ops", "",
			"matchers:-\nescalate a further step for unacknowledged alerts, e.g. 'after=15m to=boss'; may be repeated"},
		api.KindRunbook: {"runbook", "a runbook", "more-memory --add-step 'name=boot verb=restart'",
			"more-memory --match rule=memory-high \\\n    --step 'name=grow increase=memory=1GiB up_to=memory=16GiB'", runbookSettings},
		api.KindReceiver: {"alert receiver", "a receiver", "ops --url https://ntfy.sh/ops", "", "secret:credential\nurl_secret:url-secret"},
		api.KindRotation: {"oncall rotation", "a rotation", "ops --shift 14d", "",
			"receivers receiver of each user, as USER=RECEIVER (default: the one with the user's name)"},
		api.KindNodeCost:   {"cost node-cost", "a node cost", "rack --month 120", "", ""},
		api.KindCostConfig: {"cost config", "the cost configuration", "--kwh-price 0.30 --pue 1.4", "--kwh-price 0.30", costSettings},
		api.KindMonitoringConfig: {"system config", "the monitoring configuration", "--history-max 4GiB", "--history-max 4GiB",
			"manual_baselines do not learn baselines automatically\ntracing_off do not record traces"},
		api.KindPriceBook: {"cost price-book", "a price book", "standard \\\n    --add-rate 'from=2030-01-01 cpu_hour=0.015'", "",
			"rate the prices that change on a day, e.g. 'from=2030-01-01 cpu_hour=0.015 vm_hour=0.01'; may be repeated"},
		api.KindLicenseIssuer: {"license issuer", "a license issuer", "provider --description Billing", "",
			"public_key:public-key-file file with the issuer's public key"},
		api.KindLicense: {"license", "a license", "shop --token-file renewed.license", "shop --tenant shop --token-file shop.license",
			`token:token-file license file from "debvisor license issue"`},
		api.KindImage: {"image", "an image", "golden --description 'Base image'", "",
			"format:-\nsha256:-\nsize:-\nchecksum:-\nsource_size:-"},
		api.KindVolume: {"volume", "a volume", "data --size 20GiB --protected", "", volumeSettings},
		api.KindPlugin: {"plugin", "a plugin", "ups --collect-every 1m", "ups --sha256 CHECKSUM --enabled", pluginSettings},
		api.KindHostConfig: {"host-config", "a host configuration", "base --drift repair",
			"base --packages chrony --sysctl vm.swappiness=10", hostConfigSettings},
		api.KindHostNetwork: {"host-network", "a node's network configuration",
			"node2 \\\n    --add-interface 'name=br1 type=bridge ports=eth2'",
			"node2 \\\n    --interface 'name=br0 type=bridge ports=eth0 dhcp4=true'", hostNetworkSettings},
		api.KindACMECertificate: {"acme-cert", "an ACME certificate", "panel --email ops@example.com",
			"panel --names panel.example.com --accept-terms \\\n    --directory https://acme-v02.api.letsencrypt.org/directory",
			acmeSettings},
		api.KindServiceCertificate: {"service-cert", "a service certificate", "web --ttl 7d",
			"web --names '{node}.example.com' \\\n    --directory /etc/nginx/tls", serviceCertificateSettings},
		api.KindRecoveryPlan: {noun: "replication"},
		api.KindVulnConfig:   {"vuln config", "the vulnerability settings", "--auto-update", "--auto-update", vulnConfigSettings},
		api.KindOnCallOverride: {"oncall override", "an on-call override", "holiday --user ada",
			"holiday --rotation ops --user bob \\\n    --end '2027-01-31 09:00'", overrideSettings + periodSettings},
		api.KindSilence: {"alert silence", "a silence", "disks --end '2027-01-31 23:00'",
			"disks --match node=node2 \\\n    --end '2027-01-31 22:00'", silenceSettings + periodSettings},
	}
}

const clusterSettings = `
failover_off:-
cpu_overcommit vCPUs per host CPU (default 4)
memory_overcommit ratio of VM memory to host memory (default 1)
memory_reserve memory reserved for each host's own system (default: 1GiB and 2 % of the host)
placement_strategy spread (default) or pack
cpu_baseline CPU model of VMs that set none (default: the newest model that their nodes share)
task_retention how long finished tasks are kept (default 7d)
journal_retention how long the audit log and history are kept (default 365d)
trash_retention how long deleted VMs and volumes are kept; 0s disables the trash (default 24h)
tasks_per_node concurrent tasks per node (default 8)
copies_per_node concurrent volume copies per node (default 8)
moves_per_node concurrent migrations per node during a drain (default 2)
migration_connections parallel connections of each live migration (default 4)
migration_compression compression of migration traffic: none (default) or zstd
migration_network subnet for migrations and other bulk copies, e.g. 10.9.0.0/24 (default: the cluster addresses)
migration_downtime_limit maximum downtime that live migrations aim for, also in drains (default 300ms)
migration_throttle when migrations throttle a busy guest: maintenance (default), always or never
fallback_network subnet of a second link between the nodes, e.g. 10.8.0.0/24 (default: none)
peer_leases keep HA VMs running while agents or system disks fail; needs UDP port 7444 between the nodes (default: true)
unmanaged_limit with peer leases, how long a node keeps its HA VMs while its agent is away (default 5m)
balance automatic balancing by measured load: off (default) or auto
balance_threshold_percent CPU or memory usage from which automatic balancing relieves a node (default 70)
balance_after how long a node must be overloaded before each automatic migration (default 15m)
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
dns_nodes non-voters that may hold DNSSEC and TSIG keys, to serve zones that use them
nat_allow private networks that VMs on NAT networks may reach`

const tenantSettings = `
quota.vms maximum number of VMs
quota.cpus maximum number of vCPUs of all VMs
quota.memory maximum memory of all VMs, e.g. 64GiB
quota.disk maximum size of all volumes, images, snapshots and the trash, e.g. 2TiB
quota.pool the same for one pool, e.g. 'name=fast disk=100GiB'; may be repeated
quota.volumes maximum number of volumes
quota.snapshots maximum number of snapshots
quota.keys maximum number of API keys
quota.addresses maximum number of IP addresses
quota.dns_records maximum number of DNS records
quota.job_runs_per_day maximum number of job runs per day (UTC)
quota.backups maximum number of backups, including copies
quota.backup_data maximum data of all backups before deduplication, e.g. 20TiB
pools the only pools for its new volumes (default: all)
backup_stores the only stores for its backups (default: all)
ceiling.read_iops_max:read-iops-max highest number of reads per second of each disk
ceiling.write_iops_max:write-iops-max highest number of writes per second of each disk
ceiling.read_bytes_per_second_max:read-bytes-max highest read rate of each disk per second, e.g. 200MiB
ceiling.write_bytes_per_second_max:write-bytes-max highest write rate of each disk per second, e.g. 100MiB
ceiling.network_bytes_per_second_max:network-bytes-max highest rate of each network interface per second, e.g. 50MiB
floating_ranges floating addresses that only this tenant may use
schedule_interval_min shortest interval of the schedules that its users save (default: 15m)
allow_placement let its users tie VMs to nodes, e.g. by pins, pauses or dedicated CPUs, and raise priorities
price.currency currency of the tenant's own prices, e.g. EUR
price.cpu_hour price of a vCPU for an hour
price.memory_gib_hour price of a GiB of memory for an hour
price.disk_gib_month price of a GiB of disk for 720 hours
price.snapshot_month price of a snapshot for 720 hours
price.vm_hour price of a VM for an hour`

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
suffix_taken_names add a suffix to the name of a new user if it is taken, instead of refusing the user
grant roles of a group, e.g. 'group=dev roles=developer tenants=shop'; may be repeated`

const secretStoreSettings = `
driver:-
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
sign_with:sign-with name of the secret that signs the requests
restart_vms restart running VMs that use the secret
one_at_a_time restart one VM at a time, and stop at the first failure (default: true)
pause how long each VM must run before the next restarts (default 30s)`

const backupPolicySettings = `
disabled neither create nor delete backups
vms back up the VMs with these labels, as key=value
vm_names back up the VMs with these names, e.g. web,db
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
adopts names of deleted policies whose backups the keep rules also apply to
rpo maximum age of the newest backup (default: twice the interval)
rto maximum duration of a restore test
anomaly_hold if a backup looks encrypted, keep the one before it for this long and raise an alert, e.g. 14d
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

const backupStoreSettings = `
recovery_keys:-
retired_keys:-
credential:credential
prune_credential:prune-credential
region:s3-region region of the S3 bucket
parallel number of concurrent scheduled backups (default 4)
scrub_every read all data once in this period, e.g. 90d, or never (default 30d)
compression zstd level, 1 to 19 (default 3)`

const costSettings = `
provider your name in exports (default debvisor)
keep_months keep the last N closed months (default 36)
pue facility energy divided by IT energy (default 1)
kwh_price price of a kWh, in the currency of the price books
kwh_price_by_hour 24 prices of a kWh, beginning at 00:00 UTC
grams_per_kwh grams of CO2 equivalent per kWh
grams_per_kwh_by_hour 24 values of grams per kWh, beginning at 00:00 UTC
bmc_power give each node the password of its Redfish BMC, to read its power`

const volumeSettings = `
size new size, e.g. 20GiB; a volume can only grow
protected refuse to delete the volume
pool:-
format:-
image:-
source:-
clone:-
snapshot:-
node:-`

const pluginSettings = `
enabled allow nodes to run the plugin
sha256 allowed checksums of the program; see "debvisor plugin files"
nodes labels of the nodes that run it, as key=value (default: all nodes)
settings settings as key=value; for secrets, use "debvisor plugin enable --set-secret"
collect_every interval at which its metrics are collected (default: never)`

const hostConfigSettings = `
nodes labels of the nodes, as key=value (default: all nodes)
packages Debian packages to install
sysctl kernel parameters, as key=value
drift response to drift: report (default) or repair
secret_tenant tenant of the secrets that files refer to (default "default")
file a file on the hosts, e.g. 'path=/etc/motd content=Welcome' or 'path=/etc/app.key content_secret=app/key'; may be repeated
rollout.canary number of nodes that get a change first (default 1)
rollout.batch number or percentage of nodes in each later batch (default 25%)
rollout.check command that must succeed after a change, e.g. systemctl,is-active,ssh
rollout.watch how long the check must keep succeeding, e.g. 1m`

const hostNetworkSettings = `
interface an interface, e.g. 'name=br0 type=bridge ports=eth0 addresses=192.0.2.10/24 gateway4=192.0.2.1'; may be repeated
confirm_within time until an unconfirmed change reverts (default 1m)`

const acmeSettings = `
names DNS names of the certificate; a wildcard requires dns-01
directory URL of the CA's ACME directory
accept_terms agree to the CA's terms of service (required)
email contact address of the ACME account
challenge challenge type: http-01 (default), tls-alpn-01 or dns-01
port port on which nodes answer the challenge (default 80, or 443 for tls-alpn-01)
dns.server primary name server for dns-01, as HOST or HOST:PORT
dns.zone DNS zone that contains all names
dns.key_name name of the TSIG key
dns.algorithm TSIG algorithm: hmac-sha256 (default), hmac-sha384 or hmac-sha512
dns.secret name of the secret that holds the TSIG key in base64
dns.secret_tenant tenant of that secret (default "default")
dns.propagation time for an update to reach the secondary servers (default 1m)`

const serviceCertificateSettings = `
names DNS names of the certificate; {node} stands for the node's name
nodes labels of the nodes, as key=value (default: all nodes)
directory directory on each node for cert.pem, key.pem and ca.pem
group group that may read key.pem (default: only root)
ttl validity of each certificate (default 30d)
reload command that runs after a renewal, e.g. systemctl,reload,nginx`

const overrideSettings = `
rotation name of the rotation
user member of the rotation who is on call instead`

const silenceSettings = `
match labels of the alerts, as key=value
matchers further conditions, e.g. key!=value or key=~regexp`

const periodSettings = `
start start time, e.g. "2027-01-31 20:00" (default: now)
end end time, e.g. "2027-01-31 22:00"`
