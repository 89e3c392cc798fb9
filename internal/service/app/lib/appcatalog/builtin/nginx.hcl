# nginx web server and reverse proxy

variable "clients" {
  type        = list(string)
  default     = ["0.0.0.0/0", "::/0"]
  description = "Networks that may connect to HTTP, HTTPS and SSH"
}

output "content" {
  value       = "/srv/data/www"
  description = "Directory in the VM that is served on port 80"
}
output "sites" {
  value       = "/srv/data/nginx"
  description = "Directory in the VM for server blocks (*.conf) and certificates"
}

locals {
  packages  = ["nginx"]
  ports     = ["80", "443"]
  subnet    = "10.91.2.0/24"
  unit      = "nginx"
  arguments = []
  password  = null
  setup     = <<-EOT
    if [ ! -e /srv/data/www ]; then
      mkdir /srv/data/www
      echo '<!doctype html><title>${var.name}</title><p>Put your files into /srv/data/www.' >/srv/data/www/index.html
    fi
    if [ ! -e /srv/data/nginx ]; then
      mkdir /srv/data/nginx
      cat >/srv/data/nginx/default.conf <<'CONF'
    server {
      listen 80 default_server;
      listen [::]:80 default_server;
      root /srv/data/www;
    }
    CONF
    fi
    rm -f /etc/nginx/sites-enabled/default
    echo 'include /srv/data/nginx/*.conf;' >/etc/nginx/conf.d/data.conf
    systemctl restart nginx
    sync
  EOT
}
