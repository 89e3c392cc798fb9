# The demo objects that need --host-commands. Simulated hosts keep their files below the node's directory.

host_config "demo" {
  file "/etc/motd.d/demo" {
    content = "This host is part of a demo cluster.\n"
  }
}

service_certificate "demo" {
  names     = ["{node}.metrics.example.com"]
  directory = "/etc/demo/tls"
}
