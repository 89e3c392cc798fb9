# /etc/debvisor/agent.hcl: the configuration of one node's agent. Every setting is
# optional. The values shown are defaults, or examples where there is no default.
# Flags with the same name take precedence; see debvisor agent --help.
# After a change, run: debvisor agent --check && systemctl restart debvisor

data_dir   = "/var/lib/debvisor" # created by debvisor init or debvisor join; at most 81 bytes
hypervisor = "auto"              # libvirt if it is installed, otherwise sim
accel      = "auto"              # kvm: never emulate VMs; tcg: always emulate them; xen: require Xen
log_level  = "info"              # trace, debug, info, warn, error
log_format = "text"              # or json

# These default to the values given to debvisor init or debvisor join.
# listen    = "0.0.0.0:7443"   # TCP for everything, UDP for gossip
# advertise = "10.0.0.1:7443"  # the address that other nodes connect to
# witness   = true             # votes, but runs no VMs

# The address for VXLAN traffic between nodes (UDP 4789), e.g. on a WireGuard link. The default is that of advertise.
# overlay_address = "10.99.0.1"

# How quickly nodes detect a failed leader. Use the same value on all nodes.
# "slow" (3 s instead of 0.5 s) suits slow disks and WAN links.
# timing = "fast"

# The length of the Raft log. A shorter log speeds up the start, but needs more snapshots.
# A node that lags by more than trailing_logs receives the whole state. If reading the log
# at startup takes more than 10 s, HA VMs pause or fail over.
# raft {
#   snapshot_threshold = 16384 # entries between two snapshots
#   snapshot_interval  = "30s" # how often to check whether a snapshot is due
#   trailing_logs      = 10240 # entries to keep after a snapshot
# }

# A browser-trusted certificate, served for the host names in it (see docs/guide/certificates.md).
# tls_cert = "/etc/debvisor/panel.pem"
# tls_key  = "/etc/debvisor/panel-key.pem"

# libvirt_socket = "/run/libvirt/libvirt-sock"
# audit_archive  = "/srv/audit" # expired audit log records are archived here
# share          = 3           # number of nodes on this host; each offers its share of the capacity

# Let jobs and host configurations run commands on this host, as root. Users who may
# edit them then control the host.
# host_commands = true

# Where plugins are installed, and the unprivileged account that runs them.
# plugin_dir  = "/usr/lib/debvisor/plugins"
# plugin_user = "nobody"

# Optional features. These override /etc/debvisor-addons.conf (see docs/guide/profiles.md).
# rpc_service      = true # the public gRPC API
# web_panel        = true
# vnc_console      = true
# monitoring_stack = true # /metrics and the recording of metric history

# By default, images are downloaded only from public HTTPS addresses.
# outbound_allow = ["10.20.0.0/16"]            # allowed private networks
# outbound_http  = false                       # true also allows http://
# outbound_ca    = "/etc/debvisor/mirror.pem"  # additional trusted certificates
# outbound_destinations = true                 # false ignores the destinations of the cluster

# Download images through an HTTP proxy, or the catalog from a mirror (see docs/guide/images.md).
# image_mirror = "https://mirror.example.com/images"
# download_proxy {
#   url           = "http://10.20.0.3:3128"
#   user          = "debvisor"
#   password_file = "/etc/debvisor/proxy-password"
#   bypass        = ["mirror.example.com"]
#   remote_dns    = false
# }

# Send traces, logs and metrics to an OpenTelemetry collector (see docs/guide/tracing.md).
# otlp "main" {
#   address          = "https://10.20.0.9:4318"
#   signals          = ["traces", "logs", "metrics"]
#   headers          = "/etc/debvisor/otlp-headers"
#   ca               = "/etc/debvisor/otlp-ca.pem"
#   metrics_interval = "60s"
# }

# The directory of credential files for external secret stores (Vault, OpenBao).
# credentials = "/etc/debvisor/credentials"

# Voters store the seal keys for the cluster's secrets on disk. Encrypt them with a key
# in the transit engine of Vault or OpenBao (see docs/guide/secrets.md).
# seal {
#   address = "https://vault.example.com:8200"
#   key     = "debvisor"
#   auth    = "approle" # or token, or jwt
#   role    = "3f1c6a52-7a43-4c7e-9d6e-0c6d0f6f9b11"
#   file    = "seal"    # in the credentials directory
# }

# The Vault PKI engine that signs the certificates of a cluster created with
# debvisor init --pki (see docs/guide/certificates.md).
# pki {
#   address = "https://vault.example.com:8200"
#   auth    = "approle"
#   role    = "3f1c6a52-7a43-4c7e-9d6e-0c6d0f6f9b11"
#   file    = "pki"
# }

# High availability (HA) restarts VMs elsewhere if this host fails. It needs a watchdog
# and debvisor-supervisor.service. It is unproven on real hardware, so test it by
# cutting the power before you rely on it. "debvisor local setup-ha" writes these two blocks.
# watchdog {
#   identity = "iTCO_wdt" # its driver; default: the first watchdog that resets the host
#   soft     = false      # true also accepts a software watchdog
# }

# How soon this host counts as failed, and how long its HA VMs keep running when it is cut off
# (see docs/guide/high-availability.md). After a change, restart debvisor-supervisor, then debvisor.
# failover {
#   profile = "default" # or fast, watchdog-5s, slow
# }

# The host that the simulated hypervisor reports.
# sim {
#   cpus      = 16
#   memory    = "64GiB"
#   boot_time = "1s"
#   copy_time = "1s"  # time to move a running VM's disk
#   transfer_time = "1s" # time to migrate, back up, replicate or restore each disk
#   machine_version = "7.2" # newest machine version of the simulated QEMU
#   watchdog  = "3s"  # enables HA failover, together with debvisor supervisor
#   beats     = "/srv/beats" # running HA VMs write heartbeats here
# }
# on_stop = "auto" # HA VMs leave when the agent stops, except for a systemd restart; leave: always, stay: never
# run_dir = "/run/debvisor" # runtime state; must be in memory, so that a reboot clears it

# Stream the audit log to a file or a syslog server.
# audit_stream "file" "local" {
#   path = "/var/log/debvisor/audit.jsonl"
# }
# audit_stream "syslog" "siem" {
#   address = "tls://10.0.0.9:6514"      # or tcp://, or udp://
#   ca      = "/etc/debvisor/siem.pem"
# }
