# The settings of a host on the SAN.
fencing='watchdog {
  soft = true
}
failover {
  renew    = "1s"
  lease    = "60s"
  watchdog = "20s"
}'
# A host that boots a second time is only used for a rescue, without libvirt.
[ ! -e /var/lib/debvisor/agent.log ] || skip_probe=yes
