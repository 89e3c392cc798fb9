# PostgreSQL 17 database server

variable "database" {
  type        = string
  default     = "app"
  description = "Name of the first database and of its owner"
  validation {
    condition     = length(var.database) >= 1 && length(var.database) <= 63 && var.database != "postgres"
    error_message = "Use a name of 1 to 63 characters other than postgres."
  }
}
variable "password_secret" {
  type        = string
  default     = ""
  description = "Secret with the owner's first password; empty: a random one in /srv/data/password"
}
variable "clients" {
  type        = list(string)
  default     = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"]
  description = "Networks that may connect to PostgreSQL and SSH"
}

output "connect" {
  value       = "psql --host ADDRESS --username ${var.database} ${var.database}"
  description = var.password_secret == "" ? "The password is in /srv/data/password in the VM" : "The password is in your secret"
}

locals {
  packages  = ["postgresql-17"]
  ports     = ["5432"]
  subnet    = "10.91.1.0/24"
  unit      = "postgresql@"
  arguments = [var.database]
  password  = var.password_secret == "" ? null : secret(var.password_secret)
  setup     = <<-EOT
    data=/srv/data/postgresql
    systemctl stop postgresql@17-main
    if [ ! -e "$data" ]; then
      rm -rf "$data.new"
      install -d -o postgres -g postgres -m 700 "$data.new"
      runuser -u postgres -- /usr/lib/postgresql/17/bin/initdb --data-checksums --locale C.UTF-8 \
        --auth-local peer --auth-host scram-sha-256 "$data.new"
      echo 'host all all all scram-sha-256' >>"$data.new/pg_hba.conf"
      sync
      mv "$data.new" "$data"
    fi
    # A new root disk may give the user another ID.
    chown -R postgres:postgres "$data"
    pg_conftool 17 main set data_directory "$data"
    pg_conftool 17 main set hba_file "$data/pg_hba.conf"
    pg_conftool 17 main set listen_addresses '*'
    systemctl start postgresql@17-main
    file=/root/app-password
    if [ ! -s "$file" ]; then
      file=/srv/data/password
      [ -s "$file" ] || (umask 077 && head -c 24 /dev/urandom | base64 >"$file")
    fi
    PASSWORD=$(tr -d '\r\n' <"$file") runuser -u postgres -- psql -q -v ON_ERROR_STOP=1 -v name="$1" <<'SQL'
    \getenv password PASSWORD
    SET log_min_error_statement = panic;
    SELECT format('CREATE ROLE %I LOGIN PASSWORD %L', :'name', :'password')
      WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = :'name') \gexec
    SELECT format('CREATE DATABASE %I OWNER %I', :'name', :'name')
      WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = :'name') \gexec
    SQL
    sync
  EOT
}
