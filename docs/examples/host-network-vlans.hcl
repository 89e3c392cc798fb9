# A VLAN-aware bridge on a bond, as on many Proxmox VE hosts. The host also has an address in VLAN 20.
host_network "node2" {
  interface "eth1" {}
  interface "eth2" {}

  interface "bond0" {
    type         = "bond"
    ports        = ["eth1", "eth2"]
    bond_options = { primary = "eth2", miimon = 50, updelay = 200 }
  }

  interface "br0" {
    type       = "bridge"
    ports      = ["bond0"]
    vlan_aware = true
    vlans      = [10, "20-29"]
    addresses  = ["10.0.1.2/24"]
    gateway4   = "10.0.1.254"
  }

  interface "br0.20" {
    type      = "vlan"
    parent    = "br0"
    vlan      = 20
    addresses = ["10.0.20.2/24"]
  }
}
