config "cluster" {
  forward_ports = "20000-29999"
}
network "dmz" {
  driver  = "nat"
  span    = "cluster"
  subnets = ["10.84.0.0/24"]
}
vm "gateway" {
  cpus   = 1
  memory = "64MiB"
  nic { network = "dmz" }
}
forward "ssh" {
  vm    = "gateway"
  ports = ["tcp/20022:22"]
}
dns_zone "shop" {
  domain      = "shop.example.com"
  nameservers = ["ns1.example.com"]
  networks    = ["dmz"]
}
dns_record "mail" {
  zone   = "shop"
  host   = "@"
  type   = "MX"
  values = ["10 mail.example.com."]
}
runbook "restart-db" {
  match    = { app = "db" }
  approval = "required"
  step "restart" { verb = "restart" }
}
catalog "corp" {
  keys = ["RWQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"]
}
ldap_provider "corp" {
  urls        = ["ldaps://dc1.example.com"]
  schema      = "active_directory"
  base        = "dc=example,dc=com"
  bind_dn     = "debvisor@example.com"
  bind_secret = secret("ldap")
  grant "cn=ops,ou=groups,dc=example,dc=com" { roles = ["operator"] }
}
vuln_config "cluster" {
  alert_above = 7.9
}
