# The objects of "debvisor dev --demo-data". None of them contacts another machine.

tenant "demo-sales" {
  price_book = "demo"
}

user "demo-operator" {
  roles = ["demo-night-shift"]
}

role "demo-night-shift" {
  description = "Restarts VMs and opens their consoles"
  inherits    = ["viewer"]
  rule {
    verbs = ["restart", "console"]
    kinds = ["vm"]
  }
}

budget "demo" {
  month = "250"
  warn  = [80, 100]
}

firewall "demo-web" {
  rule {
    protocol = "tcp"
    ports    = ["80", "443"]
  }
}

backup_policy "demo-nightly" {
  vms        = { synthetic = "true" }
  store      = "demo"
  every      = "24h"
  keep_daily = 7
}

job "demo-snapshot" {
  cron = "30 2 * * *"
  retry { attempts = 3 }
  action {
    verb = "snapshot"
    vms  = { synthetic = "true", app = "cache" }
  }
}

job "demo-report" {
  cron = "@weekly"
  action {
    verb = "compliance.report"
    args = { standard = "soc2" }
  }
}

compliance_rule "demo" {
  vms     = { synthetic = "true" }
  require = ["backup_policy"]
}

# The threshold is so low that there is always an alert to look at.
alert_rule "demo-memory" {
  metric   = "vm_memory_bytes"
  vms      = { synthetic = "true", app = "db" }
  above    = 1073741824
  severity = "info"
}

runbook "demo-shrink" {
  match  = { rule = "demo-memory" }
  advice = "This sample takes a snapshot, and then shrinks the VM."
  step "save" { verb = "snapshot" }
  step "shrink" { set = { memory = "1GiB" } }
  step "restart" { verb = "restart" }
}

silence "demo" {
  match  = { stage = "demo-lab" }
  end    = "2099-01-01T00:00:00Z"
  reason = "Test machines"
}

flag "demo-checkout" {
  enabled = true
  rule { percent = 25 }
}

software_license "demo-database" {
  vms    = { synthetic = "true", app = "db" }
  metric = "vcpu"
  owned  = 8
}

plugin "demo" {
  sha256 = ["0000000000000000000000000000000000000000000000000000000000000000"]
}

recovery_plan "demo" {
  vms = ["web-2"]
  to  = ["demo-standby"]
  rpo = "15m"
}

network "demo-nat" {
  driver  = "nat"
  subnets = ["10.214.0.0/24"]
  span    = "cluster"
}

vm "demo-shop" {
  cpus   = 1
  memory = "256MiB"
  power  = "off"
  nic {
    network   = "demo-nat"
    firewalls = ["demo-web"]
  }
}

dns_zone "demo" {
  domain      = "example.test"
  nameservers = ["ns1.example.net", "ns2.example.net"]
  networks    = ["demo-nat"]
  dnssec      = true
}

dns_record "demo-www" {
  zone   = "demo"
  host   = "www"
  type   = "CNAME"
  values = ["demo-shop.example.test."]
}

dns_record "demo-mail" {
  zone   = "demo"
  host   = "@"
  type   = "MX"
  values = ["10 mail.example.net."]
}

forward "demo-shop" {
  vm      = "demo-shop"
  address = "192.0.2.50"
  ports   = ["tcp/443"]
}
