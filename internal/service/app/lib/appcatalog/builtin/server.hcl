# One Debian VM, with a volume that is mounted at /srv/data.

variable "ssh_key" {
  type        = string
  default     = ""
  description = "Public SSH key for the user admin, who may use sudo"
}
variable "cpus" {
  type        = number
  default     = 1
  description = "Number of vCPUs"
}
variable "memory" {
  type        = string
  default     = "1GiB"
  description = "Memory size"
}
variable "data_size" {
  type        = string
  default     = "10GiB"
  description = "Size of the data volume; the file system grows at the next boot"
}
variable "pool" {
  type        = string
  default     = ""
  description = "Storage pool of both disks; empty: the default pool"
}
variable "network" {
  type        = string
  default     = ""
  description = "Network to connect to; empty: the default network, or else a new NAT network"
}
variable "subnet" {
  type        = string
  default     = ""
  description = "Subnet of that new network; empty: a /24 in 10.91.0.0/16"
}
variable "firewall" {
  type        = bool
  default     = true
  description = "Allow only the listed clients and ports; needs nf_conntrack_bridge on the hosts"
}
variable "image" {
  type        = string
  default     = "debian-13"
  description = "Debian 13 cloud image"
}

locals {
  pool = coalesce(var.pool, "local")
  mount = <<-EOT
    #!/bin/sh
    set -eu
    disk=/dev/disk/by-id/virtio-data
    udevadm settle
    # Only a blank volume is formatted. A damaged file system fails to mount instead.
    if cmp -s -n 16777216 "$disk" /dev/zero; then
      mkfs.ext4 -q -L data "$disk"
    fi
    mkdir -p /srv/data
    grep -q ' /srv/data ' /etc/fstab || echo "$disk /srv/data ext4 nofail,x-systemd.growfs 0 2" >>/etc/fstab
    mkdir -p /etc/systemd/system/${local.unit}.service.d
    printf '[Unit]\nRequiresMountsFor=/srv/data\n' >/etc/systemd/system/${local.unit}.service.d/data.conf
    systemctl daemon-reload
    systemctl start srv-data.mount
  EOT
}

network "own" {
  for_each = var.network == "" ? [1] : []
  name     = var.name
  driver   = "nat"
  subnets  = [coalesce(var.subnet, local.subnet)]
}

firewall "app" {
  for_each = var.firewall ? [1] : []
  name     = var.name
  rule {
    protocol = "tcp"
    ports    = concat(["22"], local.ports)
    cidrs    = var.clients
  }
}

volume "data" {
  name = "${var.name}-data"
  pool = local.pool
  size = var.data_size
}

vm "app" {
  name             = var.name
  cpus             = var.cpus
  memory           = var.memory
  shutdown_timeout = "5m"
  disk "root" {
    image = var.image
    pool  = local.pool
    size  = "10GiB"
  }
  disk "data" {
    volume = "${var.name}-data"
    serial = "data"
  }
  nic {
    network   = coalesce(var.network, var.name)
    firewalls = var.firewall ? [var.name] : []
  }
  cloud_init {
    packages = concat(["qemu-guest-agent"], local.packages)
    commands = [["systemctl", "start", "qemu-guest-agent"], concat(["/usr/local/sbin/app-setup"], local.arguments)]
    user "admin" {
      for_each = var.ssh_key == "" ? [] : [1]
      name     = "admin"
      ssh_keys = split("\n", trim(var.ssh_key))
      sudo     = true
    }
    file "/usr/local/sbin/app-setup" {
      mode    = "0700"
      content = "${local.mount}${local.setup}"
    }
    file "secret" {
      for_each = local.password == null ? [] : [1]
      path     = "/root/app-password"
      mode     = "0600"
      content  = local.password
    }
  }
}
