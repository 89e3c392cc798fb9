# Two NICs in a bond, a bridge for the host and its VMs, and a storage VLAN.
host_network "node2" {
  interface "eth1" {}
  interface "eth2" {}

  interface "bond0" {
    type      = "bond"
    ports     = ["eth1", "eth2"]
    bond_mode = "active-backup"
    mtu       = 9000
  }

  interface "br0" {
    type      = "bridge"
    ports     = ["bond0"]
    addresses = ["10.0.1.2/24", "fd00:1::2/64"]
    gateway4  = "10.0.1.254"
    gateway6  = "fe80::1"
    dns       = ["10.0.1.254"]
    search    = ["example.com"]
  }

  interface "bond0.20" {
    type      = "vlan"
    parent    = "bond0"
    vlan      = 20
    addresses = ["10.0.20.2/24"]
    route "10.0.21.0/24" { via = "10.0.20.1" }
  }
}
