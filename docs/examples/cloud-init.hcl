# A VM that configures itself at its first start. It needs a cloud image with cloud-init.
#   debvisor apply -f cloud-init.hcl

variable "image" {
  type    = string
  default = "debian-13"
}

network "office" {
  bridge = "br-office"
}

vm "shop" {
  cpus   = 1
  memory = "1GiB"

  disk "root" {
    image = var.image
    size  = "10GiB"
  }

  nic {
    network = "office"
    mac     = "52:54:00:00:00:77"
  }

  cloud_init {
    hostname = "shop"
    packages = ["nginx"]
    commands = [["touch", "/run/it ran"]] # argument vectors, no shell

    user "ada" {
      ssh_keys = ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHUbDYjIGRgLlHDyaGdoAZpaLZmHyXkZi6XWmVgxGJEZ ada@home"]
      sudo     = true
    }

    file "/etc/motd" {
      content = "Mind the gap.\n"
      mode    = "0444"
    }

    # A cloud-init network configuration. Without one, the guest uses DHCP.
    network = <<-EOT
      version: 2
      ethernets:
        office:
          match: {macaddress: "52:54:00:00:00:77"}
          set-name: eth0
          addresses: [10.80.0.77/24, "fd80::77/64"]
    EOT
  }
}
