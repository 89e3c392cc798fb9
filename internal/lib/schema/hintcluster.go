package schema

import "github.com/debvisor/debvisor/api"

func clusterHints() map[string]kindHints {
	return map[string]kindHints{
		"config": {summary: "Settings of the whole cluster. An empty field uses its default.",
			common: "api_address placement_strategy cpu_overcommit memory_overcommit memory_reserve_bytes cpu_baseline",
			sections: []section{
				{"High availability", "voters failover_off fallback_network peer_leases unmanaged_limit_ns"},
				{"Automatic balancing", "balance balance_threshold_percent balance_after_ns"},
				{"Migration", "migration_network migration_compression migration_connections moves_per_node " +
					"migration_downtime_limit_ns migration_throttle"},
				{"Networking", "floating_ranges forward_ports nat_allow dns_nodes"},
				{"Storage and tasks", "pool_warn_percent pool_full_percent copies_per_node tasks_per_node"},
				{"Retention", "trash_retention_ns task_retention_ns journal_retention_ns"},
				{"API and security", "factor_roles trusted_proxies origins address_rate user_rate key_rate"},
			}, fields: fieldHints{
				"cpu_overcommit":    {label: "CPU overcommit ratio"},
				"memory_overcommit": {label: "Memory overcommit ratio", help: "VM memory per byte of host memory; default: 1"},
				"failover_off":      {label: "Reason to disable failover"},
				"peer_leases":       {byDefault: "true"},
				"moves_per_node":    {label: "Migrations per node"},
				"nat_allow":         {label: "Networks reachable through NAT"},
				"pool_warn_percent": {label: "Pool warning at (%)"},
				"pool_full_percent": {label: "Pool nearly full at (%)"},
				"factor_roles":      {label: "Roles that require MFA"},
				"origins":           {label: "CORS origins"},
				"address_rate":      {label: "Rate limit per address"},
				"user_rate":         {label: "Rate limit per user"},
				"key_rate":          {label: "Rate limit per API key"},

				"balance_threshold_percent": {label: "Balancing threshold (%)"},
			}},
		"board": {summary: "A BMC powers a node on and off, and fences it after a failure.",
			common: "driver address user secret fingerprint manual", fields: fieldHints{
				"name":   {label: "Node", namedAfter: "node"},
				"driver": {label: "Protocol", initial: "redfish", titles: map[string]string{"redfish": "Redfish", "ipmi": "IPMI"}},
				"secret": {label: "Password"},
				"manual": {label: "Manual power control only", initial: true,
					help: "keep this on until you have tested the BMC; otherwise the cluster may power off an unreachable node"},
				"address":               {label: "IP address"},
				"fingerprint":           {label: "Certificate fingerprint"},
				"uuid":                  {label: "System UUID"},
				"ca":                    {multiline: true},
				"ca fingerprint system": {when: "driver=redfish"},
			}},
		"device_pool": {summary: "A device pool offers PCI or USB devices to VMs for passthrough.",
			fields: fieldHints{"tenants": {suggested: "*"}}},
	}
}

func hostHints() map[string]kindHints {
	return map[string]kindHints{
		"host_config": {summary: "A host configuration rolls out packages, files and kernel parameters to nodes.",
			common: "packages nodes sysctl files", fields: fieldHints{
				"sysctl":                       {label: "Kernel parameters"},
				"files":                        {common: "path mode content content_secret"},
				"files.content":                {multiline: true},
				"files.validate rollout.check": {command: true},
			}},
		"host_network": {summary: "The bonds, bridges, VLANs and addresses of a node. A change that cuts the node off is reverted.",
			common: "interfaces", fields: fieldHints{
				"name": {label: "Node", namedAfter: "node"},
				"interfaces": {common: "name type ports parent vlan bond_mode ssid passphrase_secret addresses gateway4 " +
					"dhcp4 vlan_aware vlans"},
				"interfaces.type": {titles: map[string]string{
					"ethernet": "Ethernet", "bond": "Bond", "bridge": "Bridge", "vlan": "VLAN", "wifi": "Wi-Fi"}},
				"interfaces.ports interfaces.mac":              {when: "type=bond|bridge"},
				"interfaces.bond_mode interfaces.hash_policy":  {when: "type=bond"},
				"interfaces.bond_options":                      {when: "type=bond", suggested: "lacp_rate miimon primary"},
				"interfaces.stp interfaces.vlan_aware":         {when: "type=bridge"},
				"interfaces.parent interfaces.vlan":            {when: "type=vlan", required: true},
				"interfaces.ssid interfaces.passphrase_secret": {when: "type=wifi"},
				"interfaces.vlans":                             {when: "vlan_aware=*"},
				"interfaces.ifupdown_options":                  {multiline: true},
				"interfaces.gateway4":                          {label: "Gateway (IPv4)"},
				"interfaces.gateway6":                          {label: "Gateway (IPv6)"},
				"interfaces.dhcp4":                             {label: "DHCP"},
				"interfaces.dhcp6":                             {label: "DHCPv6"},
				"interfaces.search":                            {label: "Search domains"},
			}},
	}
}

func storageHints() map[string]kindHints {
	return map[string]kindHints{
		"pool": {summary: "A pool stores the disks of VMs.", common: "driver nfs path shared rbd lvm zfs san nodes", fields: fieldHints{
			"driver": {titles: map[string]string{"dir": "Directory", "rbd": "Ceph RBD", "lvm-thin": "LVM-thin", "zfs": "ZFS",
				"san": "SAN"}},
			"nfs":           {label: "NFS export", when: "driver=dir"},
			"mount_options": {when: "nfs=*"},
			"path shared":   {when: "driver=dir"},
			"device":        {label: "Fencing device", when: "shared=*"},
			"rbd":           {label: "Ceph", when: "driver=rbd", required: true},
			"lvm":           {when: "driver=lvm-thin", required: true},
			"zfs":           {when: "driver=zfs", required: true},
			"san":           {label: "SAN", when: "driver=san", required: true},
			"reserve_bytes": {label: "Reserved space"},
			"copies":        {label: "Concurrent copies"},
			"overcommit":    {label: "Overcommit ratio"},

			"revoke_locks": {label: "Fast failover: revoke NFS locks", when: "shared=*",
				help: "HA VMs restart within seconds, instead of after the NFS server's lease of about 90 seconds. " +
					"If the failed node was only cut off, its other VMs on that server must be restarted."},
			"declared_encrypted": {label: "Declared encrypted"},
		}},
		"volume": {summary: "A volume is a virtual disk that can be attached to a VM.", common: "pool size_bytes image", fields: fieldHints{
			"pool image source clone snapshot format node": {immutable: true},

			"pool":           {initial: "local"},
			"source":         {label: "Source volume"},
			"clone snapshot": {when: "source=*"},
		}},
		"image": {summary: "An image is a disk template or an ISO.", common: "url checksum format description", fields: fieldHints{
			"format sha256 size_bytes checksum source_bytes": {immutable: true, optional: true},

			"source_bytes": {label: "Download size"},
		}},
	}
}

func networkHints() map[string]kindHints {
	return map[string]kindHints{
		"network": {summary: "A network connects VMs to each other, and optionally to the outside.",
			common: "driver bridge vlan span subnets description", fields: fieldHints{
				"driver":     {titles: map[string]string{"bridge": "Bridge", "vlan": "VLAN", "isolated": "Isolated", "nat": "NAT"}},
				"bridge":     {when: "driver=bridge|vlan", required: true, initial: "br0"},
				"uplink":     {label: "Require an uplink", when: "driver=bridge|vlan"},
				"vlan":       {label: "VLAN ID", help: "1 to 4094", when: "driver=vlan", required: true},
				"vlans":      {label: "Tagged VLANs", when: "driver=bridge"},
				"host_ports": {label: "Open host ports", when: "driver=nat"},
				"ranges":     {label: "Address ranges", when: "subnets=*"},
				"anti_spoof": {label: "Anti-spoofing"},
				"span": {when: "driver=nat|isolated", help: "a network that spans all nodes uses unencrypted VXLAN between them",
					titles: map[string]string{"node": "Each node separately", "cluster": "All nodes"}},
			}},
		"firewall": {summary: "Inbound traffic is blocked unless a rule allows it or it is a reply. " +
			"Outbound traffic is allowed unless there are outbound rules.", fields: fieldHints{
			"rules":            {common: "direction protocol ports icmp_types cidrs"},
			"rules.direction":  {titles: map[string]string{"ingress": "Inbound", "egress": "Outbound"}},
			"rules.protocol":   {initial: "tcp"},
			"rules.ports":      {when: "protocol=tcp|udp"},
			"rules.icmp_types": {when: "protocol=icmp|icmpv6"},
			"rules.cidrs":      {label: "Remote networks", help: "e.g. 10.0.0.0/8; without remote networks or firewalls, any address matches"},
			"rules.groups":     {label: "Remote firewalls"},
		}},
		"forward": {summary: "A forward makes a VM reachable from outside, on ports of the nodes or on a floating address.",
			common: "vm ports address from", fields: fieldHints{
				"vm":      {required: true, help: "receives the traffic"},
				"address": {label: "Floating address"},
				"from":    {label: "Allowed clients"},
			}},
	}
}

func vmHints() map[string]kindHints {
	return map[string]kindHints{"vm": {summary: "All settings of a virtual machine.",
		common: "cpus memory_bytes os description disks nics",
		sections: []section{
			{"Hypervisor", "hypervisor xen_mode"},
			{"CPU and memory", "cpu_model cpus_max memory_max_bytes memory_growth huge_pages dedicated_cpus nested_virtualization cpu_topology " +
				"cpu_weight cpu_limit_percent"},
			{"Hardware", "firmware secure_boot machine machine_version hardware_version scsi_controller graphics video rng devices tpm smbios " +
				"generation_id"},
			{"Boot and CD-ROM", "power shutdown_timeout_ns cdroms boot"},
			{"Guest setup", "cloud_init ovf_properties"},
			{"Availability and placement", "ha priority group restart placement standby"},
			{"Protection", "freeze exclude_from_backup protected snapshots"},
		}, fields: fieldHints{
			"cpus":                       {label: "vCPUs", initial: 1},
			"xen_mode":                   {when: "hypervisor=xen"},
			"cpus_max":                   {label: "Maximum vCPUs"},
			"memory_bytes":               {initial: int64(api.GiB)},
			"memory_max_bytes":           {label: "Maximum memory"},
			"exclude_from_backup":        {suggested: "*"},
			"boot":                       {label: "Direct kernel boot"},
			"disks":                      {common: "name size_bytes pool image"},
			"disks.source":               {label: "Source volume"},
			"disks.clone disks.snapshot": {when: "source=*"},
			"nics":                       {common: "network firewalls"},
			"nics.bytes_per_second_max":  {label: "Rate limit per second"},
			"cloud_init.unattend_secret": {label: "Windows answer file"},
			"cloud_init.user_data_type":  {label: "User-data type"},
			"restart":                    {label: "Restart policy"},
			"snapshots":                  {label: "Snapshot schedule"},
			"standby":                    {label: "Standby on another node"},
			"standby.rpo_ns":             {label: "RPO"},
			"standby.max_loss_ns":        {label: "Maximum loss"},
			"cloud_init":                 {label: "Cloud-init", common: "hostname packages users"},
			"cloud_init.network":         {multiline: true},

			"disks.read_bytes_per_second_max":                                         {label: "Read limit per second"},
			"disks.write_bytes_per_second_max":                                        {label: "Write limit per second"},
			"snapshots.every_ns snapshots.cron":                                       {oneOf: "Schedule"},
			"placement.affinity placement.anti_affinity":                              {selects: "vm"},
			"cloud_init.user_data cloud_init.files.content cloud_init.users.ssh_keys": {multiline: true},
		}}}
}
