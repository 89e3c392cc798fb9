# Docker container host with Compose

variable "ports" {
  type        = list(string)
  default     = ["80", "443"]
  description = "TCP ports to open for containers"
}
variable "clients" {
  type        = list(string)
  default     = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"]
  description = "Networks that may connect to those ports and SSH"
}

output "connect" {
  value       = "docker --host ssh://admin@ADDRESS ps"
  description = "Needs ssh_key. Keep Compose files and bind mounts below /srv/data."
}

locals {
  packages  = ["docker.io", "docker-cli", "docker-compose"]
  ports     = var.ports
  subnet    = "10.91.3.0/24"
  unit      = "docker"
  arguments = []
  password  = null
  setup     = <<-EOT
    mkdir -p /etc/docker
    echo '{"data-root": "/srv/data/docker", "log-driver": "local"}' >/etc/docker/daemon.json
    if id admin >/dev/null 2>&1; then
      usermod -aG docker admin
    fi
    systemctl restart docker
    sync
  EOT
}
