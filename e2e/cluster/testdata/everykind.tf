# A resource of each writable kind.

variable "server" {} # HOST:PORT that stands in for every outside service
variable "tomorrow" {}

locals {
  url     = "https://${var.server}"
  labels  = { stage = "first" }
  nothing = { selects = "nothing" }
}

resource "debvisor_secret" "sample" {
  name   = "ops/password"
  labels = local.labels
  value  = "c2FtcGxlLXZhbHVlLW9mLWEtc2VjcmV0LTAxMjM0NTY="
}

resource "debvisor_config" "sample" {
  name            = "cluster"
  labels          = local.labels
  forward_ports   = "20000-20099"
  trash_retention = "48h"
  cpu_overcommit  = 2.5
}

resource "debvisor_cost_config" "sample" {
  name                 = "cluster"
  labels               = local.labels
  kwh_price            = "0.3"
  grams_per_kwh        = 0
  cost_config_provider = "Example"
}

resource "debvisor_monitoring_config" "sample" {
  name        = "cluster"
  labels      = local.labels
  detector    = "iqr"
  history_max = "512MiB"
  assistant   = { url = local.url, model = "small", secret = debvisor_secret.sample.name }
}

resource "debvisor_price_book" "sample" {
  name     = "sample"
  labels   = local.labels
  currency = "EUR"
  rate     = [{ cpu_hour = 0.01, stopped_percent = 0 }]
}

resource "debvisor_node_cost" "sample" {
  name   = "sample"
  labels = local.labels
  month  = 120
  watts  = [80, 300]
}

resource "debvisor_software_license" "sample" {
  name   = "sample"
  labels = local.labels
  metric = "host_core"
  owned  = 16
  vms    = local.nothing
}

resource "debvisor_license_issuer" "sample" {
  name       = "sample"
  labels     = local.labels
  public_key = file("issuer.key.pub")
}

resource "debvisor_license" "sample" {
  name       = "sample"
  labels     = local.labels
  token      = file("license")
  depends_on = [debvisor_license_issuer.sample]
}

resource "debvisor_tenant" "sample" {
  name       = "sample"
  labels     = local.labels
  price_book = debvisor_price_book.sample.name
  quota      = { vms = 0, memory = "4096MiB" }
}

resource "debvisor_budget" "sample" {
  name   = "sample"
  labels = local.labels
  tenant = debvisor_tenant.sample.name
  month  = "50"
  warn   = [50, 90]
}

resource "debvisor_role" "sample" {
  name     = "sample"
  labels   = local.labels
  inherits = ["viewer"]
  rule     = [{ verbs = ["start", "stop"], kinds = ["vm"], windows = ["Mon-Fri 08:00-18:00"] }]
}

resource "debvisor_user" "sample" {
  name   = "sample"
  labels = local.labels
  roles  = [debvisor_role.sample.name]
}

resource "debvisor_oidc_provider" "sample" {
  name          = "sample"
  labels        = local.labels
  issuer        = local.url
  client_id     = "panel"
  client_secret = debvisor_secret.sample.name
  grant         = [{ group = "Domain Admins", roles = ["viewer"] }]
}

resource "debvisor_destination" "sample" {
  name    = "sample"
  labels  = local.labels
  address = "10.0.5.20:587"
}

resource "debvisor_ldap_provider" "sample" {
  name        = "sample"
  labels      = local.labels
  urls        = ["ldaps://${var.server}"]
  schema      = "openldap"
  base        = "dc=example,dc=com"
  bind_dn     = "cn=debvisor,dc=example,dc=com"
  bind_secret = debvisor_secret.sample.name
  grant       = [{ group = "cn=ops,dc=example,dc=com", roles = ["viewer"] }]
}

resource "debvisor_secret_store" "sample" {
  name    = "sample"
  labels  = local.labels
  driver  = "vault"
  address = local.url
  auth    = { method = "approle", role = "cluster", secret = debvisor_secret.sample.name }
}

resource "debvisor_board" "sample" {
  name    = "node1"
  labels  = local.labels
  driver  = "redfish"
  address = var.server
  user    = "operator"
  secret  = debvisor_secret.sample.name
  manual  = true
}

resource "debvisor_device_pool" "sample" {
  name    = "sample"
  labels  = local.labels
  models  = ["10DE:27B8"]
  tenants = ["*"]
}

resource "debvisor_pool" "sample" {
  name    = "sample"
  labels  = local.labels
  reserve = "100MiB"
}

resource "debvisor_network" "sample" {
  name    = "sample"
  labels  = local.labels
  driver  = "nat"
  span    = "cluster"
  subnets = ["10.80.0.0/24"]
}

resource "debvisor_firewall" "sample" {
  name   = "sample"
  labels = local.labels
  rule   = [{ protocol = "TCP", ports = [22, 443] }, { protocol = "icmp", icmp_types = ["echo-request"] }]
}

resource "debvisor_image" "sample" {
  name   = "sample"
  labels = local.labels
  format = "raw"
  sha256 = sha256("sample")
  size   = 1048576
}

resource "debvisor_volume" "sample" {
  name   = "sample"
  labels = local.labels
  pool   = debvisor_pool.sample.name
  size   = "8MiB"
}

resource "debvisor_vm" "sample" {
  name   = "sample"
  labels = local.labels
  cpus   = 1
  memory = "131072KiB"
  disk   = [{ name = "root", size = "8MiB", pool = debvisor_pool.sample.name }, { name = "data", volume = debvisor_volume.sample.name }]
  nic    = [{ network = debvisor_network.sample.name, firewalls = [debvisor_firewall.sample.name] }]
  cloud_init = {
    commands = [["echo", "a b"], ["true"]]
    user     = [{ name = "ops", sudo = true }]
    file     = [{ path = "/etc/token", content_secret = debvisor_secret.sample.name }]
  }
}

resource "debvisor_forward" "sample" {
  name       = "sample"
  labels     = local.labels
  vm         = debvisor_vm.sample.name
  ports      = ["tcp/20022:22"]
  depends_on = [debvisor_config.sample]
}

resource "debvisor_dns_zone" "sample" {
  name        = "sample"
  labels      = local.labels
  domain      = "example.com"
  nameservers = ["ns1.example.net"]
  dnssec      = true
  key         = [{ name = "acme", secret = debvisor_secret.sample.name, update = ["_acme-challenge"] }]
}

resource "debvisor_dns_record" "sample" {
  name   = "sample"
  labels = local.labels
  zone   = debvisor_dns_zone.sample.name
  host   = "www.example.com."
  type   = "A"
  values = debvisor_vm.sample.status.addresses
  ttl    = 300
}

resource "debvisor_flag" "sample" {
  name     = "sample"
  labels   = local.labels
  enabled  = true
  variants = { small = 0, large = 0.1 }
  default  = "small"
  rule     = [{ percent = 0, variant = "large" }]
}

resource "debvisor_secret_hook" "sample" {
  name      = "sample"
  labels    = local.labels
  secrets   = ["unused"]
  url       = local.url
  sign_with = debvisor_secret.sample.name
}

resource "debvisor_plugin" "sample" {
  name             = "sample"
  labels           = local.labels
  sha256           = [sha256("sample")]
  settings         = { empty = "" }
  settings_secrets = { token = debvisor_secret.sample.name }
}

resource "debvisor_job" "sample" {
  name     = "sample"
  labels   = local.labels
  every    = "360m"
  disabled = true
  guest    = { command = ["echo", "a b"], vms = local.nothing, env_secrets = { TOKEN = debvisor_secret.sample.name } }
  retry    = { attempts = 2 }
}

resource "debvisor_host_config" "sample" {
  name   = "sample"
  labels = local.labels
  nodes  = local.nothing
  file   = [{ path = "/etc/motd", content = "hello\n" }]
}

resource "debvisor_host_network" "sample" {
  name      = "node1"
  labels    = local.labels
  interface = [{ name = "br9", type = "bridge", vlan_aware = true, vlans = [10, "20-29"] }]
}

resource "debvisor_acme_certificate" "sample" {
  name         = "sample"
  labels       = local.labels
  names        = ["panel.example"]
  directory    = local.url
  accept_terms = true
  challenge    = "dns-01"
  dns          = { server = var.server, zone = "panel.example", key_name = "acme", secret = debvisor_secret.sample.name }
}

resource "debvisor_service_certificate" "sample" {
  name      = "sample"
  labels    = local.labels
  names     = ["{node}.web.test"]
  directory = "/etc/web"
  nodes     = local.nothing
}

resource "debvisor_backup_store" "sample" {
  name          = "sample"
  labels        = local.labels
  url           = abspath("store")
  recovery_keys = ["age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"]
}

resource "debvisor_backup_policy" "sample" {
  name       = "sample"
  labels     = local.labels
  store      = debvisor_backup_store.sample.name
  vms        = local.nothing
  every      = "24h"
  keep_daily = 7
  test       = { every = "7d" }
}

resource "debvisor_recovery_plan" "sample" {
  name     = "sample"
  labels   = local.labels
  to       = ["west"]
  selector = local.nothing
  rpo      = "15m"
}

resource "debvisor_compliance_rule" "sample" {
  name      = "sample"
  labels    = local.labels
  vms       = local.nothing
  require   = ["firewall", "signed_image"]
  max_score = 0
  accept    = [{ name = "CVE-2024-6387", until = var.tomorrow, reason = "sshd is disabled" }]
}

resource "debvisor_vuln_config" "sample" {
  name          = "cluster"
  labels        = local.labels
  distributions = ["debian"]
  osv_url       = local.url
  kev_url       = local.url
  alert_above   = 6.9
}

resource "debvisor_catalog" "sample" {
  name     = "sample"
  labels   = local.labels
  keys     = [base64encode("Edkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkk")]
  approved = ["wiki"]
}

resource "debvisor_receiver" "sample" {
  name   = "sample"
  labels = local.labels
  type   = "mail"
  url    = "smtp://${var.server}"
  from   = "a@example.net"
  to     = ["b@example.net"]
  user   = "ops"
  secret = debvisor_secret.sample.name
}

resource "debvisor_rotation" "sample" {
  name      = "sample"
  labels    = local.labels
  users     = [debvisor_user.sample.name]
  start     = "2027-01-04 09:00"
  receivers = { sample = debvisor_receiver.sample.name }
}

resource "debvisor_oncall_override" "sample" {
  name     = "sample"
  labels   = local.labels
  rotation = debvisor_rotation.sample.name
  user     = debvisor_user.sample.name
  end      = var.tomorrow
}

resource "debvisor_alert_rule" "sample" {
  name   = "sample"
  labels = local.labels
  metric = "vm_cpu_percent"
  below  = 0
  for    = "5m"
}

resource "debvisor_alert_route" "sample" {
  name       = "sample"
  labels     = local.labels
  to         = [debvisor_receiver.sample.name]
  match      = { rule = debvisor_alert_rule.sample.name }
  group_wait = "0s"
}

resource "debvisor_runbook" "sample" {
  name   = "sample"
  labels = local.labels
  match  = { rule = debvisor_alert_rule.sample.name }
  step   = [{ name = "grow", increase = { memory = "1GiB" }, up_to = { memory = "4GiB" } }]
  verify = { within = "5m", otherwise = "undo" }
}

resource "debvisor_silence" "sample" {
  name   = "sample"
  labels = local.labels
  match  = { rule = debvisor_alert_rule.sample.name }
  end    = var.tomorrow
}
