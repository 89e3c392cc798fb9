# /etc/debvisor/agent.hcl: what the agent of one node is told. Every line may
# be left out; what stands here is the default, or an example where there is
# none. Flags of the same name win: debvisor agent --help.

data_dir   = "/var/lib/debvisor" # made by debvisor init or debvisor join
hypervisor = "auto"              # libvirt where it is installed, else sim
log_level  = "info"              # trace, debug, info, warn, error
log_format = "text"              # or json

# As the node was made, unless said here:
# listen    = "0.0.0.0:7443"   # TCP for everything, UDP for gossip
# advertise = "10.0.0.1:7443"  # where other nodes reach this one
# witness   = true             # votes, runs no guests

# How soon the nodes notice that their leader is gone, the same on all of them: "slow" (3 s, not 0.5 s) is for slow disks
# and for links between cities.
# timing = "fast"

# How long this node's log gets. Fewer entries make its start quicker, and cost more snapshots;
# a node that lags by more than trailing_logs is sent the whole state. A log that takes more than 10 s
# to read at a start costs the guests under the lease a pause, or their place.
# raft {
#   snapshot_threshold = 16384 # entries between two snapshots
#   snapshot_interval  = "30s" # how often it looks whether one is due
#   trailing_logs      = 10240 # entries that are kept behind a snapshot
# }

# A certificate that browsers know, for those who ask for a host in it (see the guide, certificates):
# tls_cert = "/etc/debvisor/panel.pem"
# tls_key  = "/etc/debvisor/panel-key.pem"

# libvirt_socket = "/run/libvirt/libvirt-sock"
# audit_archive  = "/srv/audit" # what the retention of the journal drops is written there first
# share          = 3           # so many nodes share this machine: each offers its part

# Let jobs and host configurations run commands on this host, as root. Whoever may
# write them then controls the host.
# host_commands = true

# Images are fetched from public https addresses, and besides from:
# outbound_allow = ["10.20.0.0/16"]            # private networks
# outbound_http  = false                       # true: http:// as well
# outbound_ca    = "/etc/debvisor/mirror.pem"  # servers with these certificates

# Send traces, logs and metrics to an OpenTelemetry collector (see the guide, tracing):
# otlp "main" {
#   address          = "https://10.20.0.9:4318"
#   signals          = ["traces", "logs", "metrics"]
#   headers          = "/etc/debvisor/otlp-headers"
#   ca               = "/etc/debvisor/otlp-ca.pem"
#   metrics_interval = "60s"
# }

# What this node proves itself with to stores of secrets (Vault, OpenBao) whose
# auth names a file.
# credentials = "/etc/debvisor/credentials"

# The keys that open the cluster's secrets lie on the disks of voters. A key in
# the transit engine of a Vault or OpenBao locks them there (see the guide, secrets):
# seal {
#   address = "https://vault.example.com:8200"
#   key     = "debvisor"
#   auth    = "approle" # or token, or jwt
#   role    = "3f1c6a52-7a43-4c7e-9d6e-0c6d0f6f9b11"
#   file    = "seal"    # in the directory of credentials
# }

# The PKI engine of a Vault signs the certificates of a cluster that was made with
# debvisor init --pki (see the guide, certificates):
# pki {
#   address = "https://vault.example.com:8200"
#   auth    = "approle"
#   role    = "3f1c6a52-7a43-4c7e-9d6e-0c6d0f6f9b11"
#   file    = "pki"
# }

# VMs under a lease start elsewhere by themselves when this host is lost. That
# needs debvisor-supervisor.service beside the agent, and a watchdog. Unproven on
# real hardware: pull a plug before you rely on it.
# watchdog {
#   device = "/dev/watchdog0" # default: the first that the machine has
#   soft   = false            # true: one that the kernel imitates will do
# }

# How soon this host is given up, and how long its guests may go on when it is cut
# off (see the guide, failover). Restart debvisor-supervisor and then debvisor after a change.
# failover {
#   profile = "default" # or fast, watchdog-5s, slow
# }

# The machine that the simulated hypervisor pretends to be:
# sim {
#   cpus      = 16
#   memory    = "64GiB"
#   boot_time = "1s"
#   copy_time = "1s"  # that moving the disk of a running guest takes
#   watchdog  = "3s"  # with it, and with debvisor supervisor beside the agent, VMs with ha = "lease" fail over
#   beats     = "/srv/beats" # such VMs write there while they run
# }
# on_stop = "auto" # guests under a lease leave when the agent is stopped, unless systemd restarts it; leave: always, stay: never
# run_dir = "/run/debvisor" # in memory: what this machine has forgotten once it was reset

# The journal is sent elsewhere as it grows:
# audit_stream "file" "local" {
#   path = "/var/log/debvisor/audit.jsonl"
# }
# audit_stream "syslog" "siem" {
#   address = "tls://10.0.0.9:6514"      # or tcp://, or udp://
#   ca      = "/etc/debvisor/siem.pem"
# }
