# A small shop: three web servers that never share a node, a database with a
# separate volume, and a network between them.
#   debvisor apply -f shop.hcl --var web_memory=2GiB

set = "shop" # objects are labeled managed-by=shop, which --prune uses

variable "web_memory" {
  type        = string
  default     = "1GiB"
  description = "memory of each web server"
}

variable "ssh_key" {
  type        = string
  default     = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIExampleExampleExampleExampleExampleExample0 ops"
  description = "public key that may log in as ops"
}

locals {
  tenant = "default"
  subnet = "10.20.0.0/24"
  labels = { shop = "main" }
  webs   = { for i in range(1, 4) : tostring(i) => cidrhost(local.subnet, 10 + i) }
  db     = cidrhost(local.subnet, 5)
}

network "lan" {
  tenant      = local.tenant
  bridge      = "dvlan0"
  description = "between the web servers and the database"
}

volume "orders" {
  tenant = local.tenant
  labels = local.labels
  pool   = "local"
  size   = "10GiB"
}

vm "web" {
  for_each = local.webs # creates web-1, web-2 and web-3
  tenant   = local.tenant
  labels   = merge(local.labels, { app = "web", number = each.key })
  cpus     = 2
  memory   = var.web_memory

  disk "root" {
    image = "debian-13"
    size  = "10GiB"
  }

  nic { network = "lan" }

  cloud_init {
    hostname = format("web-%s", each.key)
    packages = ["nginx"]

    user "ops" {
      ssh_keys = [var.ssh_key]
      sudo     = true
    }

    file "/etc/shop.conf" {
      mode    = "0644"
      content = <<-EOT
        address = ${each.value}
        database = ${local.db}
      EOT
    }

    commands = [["systemctl", "enable", "--now", "nginx"]]
  }

  placement {
    anti_affinity = { app = "web" } # never two of them on one node
  }

  ha = "lease" # restart elsewhere if the node fails; needs a watchdog and disks in a shared pool
}

vm "db" {
  tenant   = local.tenant
  labels   = merge(local.labels, { app = "db" })
  cpus     = 2
  memory   = "2GiB"
  priority = 100 # placed before the web servers when capacity is short

  disk "root" {
    image = "debian-13"
    size  = "10GiB"
  }

  disk "orders" {
    volume = "orders" # outlives the VM
    cache  = "none"
  }

  nic { network = "lan" }

  cloud_init {
    packages = ["postgresql"]
  }
}
