tenant "office" {
  default_pool = "nas"
}
role "helpdesk" {
  rule {
    verbs = ["ssh"]
    kinds = ["vm"]
  }
}
vm "ledger" {
  cpus              = 1
  memory            = "64MiB"
  cpu_weight        = 50
  cpu_limit_percent = 75
  disk "root" {
    size = "1MiB"
    pool = "nas"
  }
  nic {
    network              = "lan"
    physical_slot        = 192
    bytes_per_second_max = 12500000
  }
}
backup_policy "watchful" {
  store        = "vault"
  vm_names     = ["ledger"]
  cron         = "0 3 * * *"
  keep_daily   = 7
  anomaly_hold = "30d"
}
