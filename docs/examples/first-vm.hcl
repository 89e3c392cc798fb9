# The smallest useful VM. In this folder, try it with:
#   debvisor plan  -f first-vm.hcl
#   debvisor apply -f first-vm.hcl

vm "web" {
  tenant = "default"        # the owning tenant; optional
  labels = { app = "demo" } # key-value pairs to find and group VMs
  cpus   = 1                # virtual CPUs
  memory = "1GiB"           # also KiB, GiB, TiB, or plain bytes

  disk "root" {
    image = "debian-13" # from the catalog, or an image of the same tenant
    size  = "10GiB"     # at least the image's own size
    pool  = "local"     # the storage pool
  }
}
