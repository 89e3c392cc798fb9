# Gives every node a certificate in /etc/exporter/tls. The nodes need host_commands = true.
service_certificate "exporter" {
  names     = ["{node}.metrics.example.com"]
  directory = "/etc/exporter/tls"
}
