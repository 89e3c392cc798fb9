host_config "motd" {
  file "/etc/motd.d/site" {
    content = "This host is managed by the cluster.\n"
  }
}
