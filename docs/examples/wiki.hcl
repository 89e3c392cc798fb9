vm "wiki" {
  cpus   = 2
  memory = "2GiB"

  disk "root" { size = "1GiB" }
  nic { network = "default" }
}
