# Two VMs on different nodes that reach each other by name.

network "inside" {
  driver  = "nat"
  span    = "cluster" # one network on all nodes
  subnets = ["10.80.0.0/24", "fd80::/64"]
}

vm "peer" {
  for_each = ["a", "b"] # peer-a and peer-b
  labels   = { app = "peers" }
  cpus     = 1
  memory   = "1GiB"

  disk "root" {
    image = "debian-13"
    size  = "10GiB"
  }
  nic { network = "inside" }
  placement { anti_affinity = { app = "peers" } }
}
