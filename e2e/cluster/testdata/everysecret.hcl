# An object of each kind that takes a secret, except host_network. SERVER stands in for every outside service.

vm "db" {
  cpus   = 1
  memory = "64MiB"
  labels = { app = "db" }
  cloud_init {
    file "/key" { content = secret("vault/guest#vm") }
  }
}

job "dump" {
  guest {
    vms     = { app = "db" }
    command = ["true"]
    env     = { TOKEN = secret("vault/all#job") }
  }
}

monitoring_config "cluster" {
  assistant {
    url    = "https://SERVER"
    model  = "small"
    secret = secret("vault/all#monitoring_config")
  }
}

oidc_provider "sso" {
  issuer        = "https://SERVER"
  client_id     = "panel"
  client_secret = secret("vault/all#oidc_provider")
  grant "ops" { roles = ["viewer"] }
}

ldap_provider "corp" {
  urls        = ["ldaps://SERVER"]
  schema      = "openldap"
  base        = "dc=example,dc=com"
  bind_dn     = "cn=debvisor,dc=example,dc=com"
  bind_secret = secret("vault/all#ldap_provider")
  grant "*" { roles = ["viewer"] }
}

board "node1" {
  driver  = "redfish"
  address = "SERVER"
  user    = "operator"
  secret  = secret("vault/all#board")
  manual  = true

  fingerprint = "FINGERPRINT"
}

dns_zone "example" {
  domain      = "example.com"
  nameservers = ["ns1.example.net"]
  key "acme" {
    secret = secret("vault/all#dns_zone")
    update = ["_acme-challenge"]
  }
}

secret_hook "tell" {
  secrets   = ["vault/all#job"]
  url       = "https://SERVER/hook"
  sign_with = secret("vault/all#secret_hook")
}

plugin "ups" {
  sha256   = ["abababababababababababababababababababababababababababababababab"]
  settings = { token = secret("vault/all#plugin") }
}

host_config "motd" {
  file "/etc/motd" { content = secret("vault/all#host_config") }
}

acme_certificate "panel" {
  names        = ["panel.example"]
  directory    = "https://SERVER"
  accept_terms = true
  challenge    = "dns-01"
  dns {
    server   = "SERVER"
    zone     = "panel.example"
    key_name = "acme"
    secret   = secret("vault/all#acme_certificate")
  }
}

backup_store "bucket" {
  url           = "s3://SERVER/backups"
  credential    = secret("vault/all#backup_store")
  recovery_keys = ["age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"]
}

recovery_plan "site" {
  to  = ["west"]
  vms = ["db"]
  rpo = "15m"
  hook {
    url       = "https://SERVER/failover"
    sign_with = secret("vault/all#recovery_plan")
  }
}

receiver "chat" {
  type       = "slack"
  url_secret = secret("vault/all#receiver")
}
