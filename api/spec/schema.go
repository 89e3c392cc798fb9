package spec

import (
	"strings"
	"sync"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/redact"
)

// shape is what an attribute's value looks like.
type shape int

const (
	text shape = iota
	integer
	float
	size     // bytes: "512MiB" or a number
	duration // "36h" or "7d"
	boolean
	labels    // map of texts
	values    // map of any JSON values
	texts     // list of texts
	integers  // list of whole numbers
	argvs     // list of lists of texts
	secret    // a text that is not shown
	reference // the name of a secret
)

// attribute is one name = value line of a block.
type attribute struct {
	name     string
	field    string // in JSON, where it differs from name
	shape    shape
	fallback string // value of a text that is left out

	reference string // field in JSON of the secret's name, where secret("NAME") may stand; empty: it may not
	secrets   bool   // the values of this map may be secret("NAME")
}

// sensitive reports whether plans hide the value.
func (a *attribute) sensitive() bool { return redact.Credential.Hides(a.json()) }

func (a *attribute) json() string {
	if a.field != "" {
		return a.field
	}
	return a.name
}

// block describes what a block of HCL may hold and which JSON it becomes. One
// table serves reading, writing, messages and the rendering of differences.
type block struct {
	name   string
	field  string // in JSON
	label  string // JSON field of the block's label; empty: it has none
	many   bool
	attrs  []attribute
	blocks []block
}

func (b *block) attr(name string) *attribute {
	for i := range b.attrs {
		if b.attrs[i].name == name {
			return &b.attrs[i]
		}
	}
	return nil
}

func (b *block) block(name string) *block {
	for i := range b.blocks {
		if b.blocks[i].name == name {
			return &b.blocks[i]
		}
	}
	return nil
}

func (b *block) names() []string {
	var names []string
	for i := range b.attrs {
		names = append(names, b.attrs[i].name)
	}
	for i := range b.blocks {
		names = append(names, b.blocks[i].name)
	}
	return names
}

// kindBlocks describes every kind that a file may declare.
var kindBlocks = sync.OnceValue(func() map[string]*block { return withDerived(writtenBlocks) })

// writtenBlocks are the blocks that do not follow from a Go type.
var writtenBlocks = map[string]*block{
	api.KindConfig: kindBlock(api.KindConfig,
		attribute{name: "cpu_overcommit", shape: float},
		attribute{name: "memory_overcommit", shape: float},
		attribute{name: "memory_reserve", field: "memory_reserve_bytes", shape: size},
		attribute{name: "placement_strategy"},
		attribute{name: "task_retention", field: "task_retention_ns", shape: duration},
		attribute{name: "journal_retention", field: "journal_retention_ns", shape: duration},
		attribute{name: "trash_retention", field: "trash_retention_ns", shape: duration},
		attribute{name: "tasks_per_node", shape: integer},
		attribute{name: "copies_per_node", shape: integer},
		attribute{name: "pool_warn_percent", shape: integer},
		attribute{name: "pool_full_percent", shape: integer},
		attribute{name: "cpu_baseline"},
		attribute{name: "voters", shape: integer},
		attribute{name: "moves_per_node", shape: integer},
		attribute{name: "migration_connections", shape: integer},
		attribute{name: "migration_compression"},
		attribute{name: "migration_network"},
		attribute{name: "migration_downtime_limit", field: "migration_downtime_limit_ns", shape: duration},
		attribute{name: "migration_throttle"},
		attribute{name: "fallback_network"},
		attribute{name: "peer_leases", shape: boolean},
		attribute{name: "unmanaged_limit", field: "unmanaged_limit_ns", shape: duration},
		attribute{name: "balance"},
		attribute{name: "balance_threshold_percent", shape: integer},
		attribute{name: "balance_after", field: "balance_after_ns", shape: duration},
		attribute{name: "dns_nodes", shape: texts},
		attribute{name: "floating_ranges", shape: texts},
		attribute{name: "forward_ports"},
		attribute{name: "api_address"},
		attribute{name: "trusted_proxies", shape: texts},
		attribute{name: "origins", shape: texts},
		attribute{name: "address_rate", shape: integer},
		attribute{name: "user_rate", shape: integer},
		attribute{name: "key_rate", shape: integer},
		attribute{name: "factor_roles", shape: texts},
		attribute{name: "nat_allow", shape: texts},
		attribute{name: "failover_off", shape: text}),
	api.KindTenant: tenantBlock(),
	api.KindRole:   roleBlock(),
	api.KindUser: kindBlock(api.KindUser,
		attribute{name: "full_name"},
		attribute{name: "roles", shape: texts},
		attribute{name: "tenants", shape: texts},
		attribute{name: "addresses", shape: texts},
		attribute{name: "disabled", shape: boolean},
		attribute{name: "service", shape: boolean},
		attribute{name: "factor_required", shape: boolean}),
	api.KindOIDC:        oidcBlock(),
	api.KindSecretStore: secretStoreBlock(),
	api.KindPool:        poolBlock(),
	api.KindHostConfig:  hostConfigBlock(),
	api.KindNetwork: kindBlock(api.KindNetwork,
		attribute{name: "driver", fallback: api.NetworkBridge},
		attribute{name: "span"},
		attribute{name: "bridge"},
		attribute{name: "vlan", shape: integer},
		attribute{name: "subnets", shape: texts},
		attribute{name: "ranges", shape: texts},
		attribute{name: "vlans", shape: texts},
		attribute{name: "host_ports", shape: texts},
		attribute{name: "anti_spoof"},
		attribute{name: "uplink", shape: boolean},
		attribute{name: "mtu", shape: integer},
		attribute{name: "description"}),
	api.KindFirewall: firewallBlock(),
	api.KindImage: kindBlock(api.KindImage,
		attribute{name: "format"},
		attribute{name: "sha256"},
		attribute{name: "size", field: "size_bytes", shape: size},
		attribute{name: "url"},
		attribute{name: "checksum"},
		attribute{name: "source_size", field: "source_bytes", shape: size},
		attribute{name: "shared", shape: boolean},
		attribute{name: "description"}),
	api.KindVolume: kindBlock(api.KindVolume,
		attribute{name: "pool"},
		attribute{name: "size", field: "size_bytes", shape: size},
		attribute{name: "format"},
		attribute{name: "image"},
		attribute{name: "source"},
		attribute{name: "clone"},
		attribute{name: "snapshot"},
		attribute{name: "protected", shape: boolean},
		attribute{name: "node"}),
	api.KindVM: vmBlock(),
}

// kindBlock starts the description of a kind with what all objects have.
func kindBlock(kind string, attrs ...attribute) *block {
	b := &block{name: kind, label: "name"}
	if k, _ := api.LookupKind(kind); k.TenantScope {
		b.attrs = append(b.attrs, attribute{name: "tenant"})
	}
	b.attrs = append(append(b.attrs, attribute{name: "labels", shape: labels}), attrs...)
	return b
}

func tenantBlock() *block {
	b := kindBlock(api.KindTenant, attribute{name: "description"}, attribute{name: "parent"}, attribute{name: "price_book"},
		attribute{name: "license_required", shape: boolean}, attribute{name: "dns_domains", shape: texts},
		attribute{name: "scan_guests", shape: boolean}, attribute{name: "default_pool"})
	b.blocks = []block{{name: "quota", field: "quota", attrs: []attribute{
		{name: "vms", shape: integer}, {name: "cpus", shape: integer}, {name: "memory", field: "memory_bytes", shape: size},
		{name: "disk", field: "disk_bytes", shape: size}, {name: "volumes", shape: integer}, {name: "snapshots", shape: integer}, {name: "keys", shape: integer},
		{name: "addresses", shape: integer}, {name: "dns_records", shape: integer}, {name: "job_runs_per_day", shape: integer},
		{name: "backups", shape: integer}, {name: "backup_data", field: "backup_data_bytes", shape: size}}},
		{name: "price", field: "price", attrs: []attribute{{name: "currency"}, {name: "cpu_hour"}, {name: "memory_gib_hour"}, {name: "disk_gib_month"},
			{name: "snapshot_month"}, {name: "vm_hour"}}}}
	return b
}

func roleBlock() *block {
	b := kindBlock(api.KindRole, attribute{name: "description"}, attribute{name: "tenants", shape: texts}, attribute{name: "inherits", shape: texts}, attribute{name: "factor_required", shape: boolean})
	b.blocks = []block{{name: "rule", field: "rules", many: true, attrs: []attribute{
		{name: "effect"}, {name: "verbs", shape: texts}, {name: "kinds", shape: texts}, {name: "names", shape: texts},
		{name: "labels", shape: labels}, {name: "addresses", shape: texts}, {name: "not_before"}, {name: "not_after"}, {name: "windows", shape: texts}, {name: "second_factor"}}}}
	return b
}

func oidcBlock() *block {
	b := kindBlock(api.KindOIDC, attribute{name: "issuer"}, attribute{name: "client_id"},
		attribute{name: "client_secret", reference: "client_secret"}, attribute{name: "secret_tenant"}, attribute{name: "redirect_url"}, attribute{name: "scopes", shape: texts},
		attribute{name: "username_claim"}, attribute{name: "groups_claim"},
		attribute{name: "suffix_taken_names", shape: boolean})
	b.blocks = []block{{name: "grant", field: "grants", label: "group", many: true, attrs: []attribute{
		{name: "roles", shape: texts}, {name: "tenants", shape: texts}}}}
	return b
}

func secretStoreBlock() *block {
	b := kindBlock(api.KindSecretStore, attribute{name: "driver"}, attribute{name: "address"}, attribute{name: "ca"}, attribute{name: "namespace"},
		attribute{name: "mount"}, attribute{name: "prefix"}, attribute{name: "description"})
	b.blocks = []block{{name: "auth", field: "auth", attrs: []attribute{
		{name: "method"}, {name: "mount"}, {name: "role"}, {name: "secret", reference: "secret"}, {name: "tenant"}, {name: "file"}}}}
	return b
}

func firewallBlock() *block {
	b := kindBlock(api.KindFirewall, attribute{name: "description"})
	b.blocks = []block{{name: "rule", field: "rules", many: true, attrs: []attribute{
		{name: "direction", fallback: api.Ingress}, {name: "protocol"}, {name: "ports", shape: texts}, {name: "icmp_types", shape: texts},
		{name: "cidrs", shape: texts}, {name: "groups", shape: texts}, {name: "description"}}}}
	return b
}

func vmBlock() *block {
	b := kindBlock(api.KindVM,
		attribute{name: "description"},
		attribute{name: "power"},
		attribute{name: "protected", shape: boolean},
		attribute{name: "hypervisor"},
		attribute{name: "xen_mode"},
		attribute{name: "cpus", shape: integer},
		attribute{name: "cpus_max", shape: integer},
		attribute{name: "cpu_model"},
		attribute{name: "cpu_weight", shape: integer},
		attribute{name: "cpu_limit_percent", shape: integer},
		attribute{name: "memory", field: "memory_bytes", shape: size},
		attribute{name: "memory_max", field: "memory_max_bytes", shape: size},
		attribute{name: "memory_growth", shape: text},
		attribute{name: "huge_pages"},
		attribute{name: "dedicated_cpus", shape: boolean},
		attribute{name: "nested_virtualization", shape: boolean},
		attribute{name: "hardware_version", shape: integer},
		attribute{name: "shutdown_timeout", field: "shutdown_timeout_ns", shape: duration},
		attribute{name: "os"},
		attribute{name: "machine"},
		attribute{name: "machine_version"},
		attribute{name: "scsi_controller"},
		attribute{name: "generation_id"},
		attribute{name: "firmware"},
		attribute{name: "secure_boot"},
		attribute{name: "tpm", shape: boolean},
		attribute{name: "rng"},
		attribute{name: "freeze"},
		attribute{name: "exclude_from_backup", shape: texts},
		attribute{name: "graphics"},
		attribute{name: "video"},
		attribute{name: "devices", shape: texts},
		attribute{name: "ha"},
		attribute{name: "priority", shape: integer},
		attribute{name: "group"})
	b.blocks = []block{
		{name: "restart", field: "restart", attrs: []attribute{
			{name: "attempts", shape: integer}, {name: "within", field: "within_ns", shape: duration},
			{name: "delay", field: "delay_ns", shape: duration}, {name: "then"}}},
		{name: "boot", field: "boot", attrs: []attribute{{name: "kernel"}, {name: "initrd"}, {name: "args"}}},
		{name: "disk", field: "disks", label: "name", many: true, attrs: []attribute{
			{name: "volume"}, {name: "pool"}, {name: "image"}, {name: "source"}, {name: "clone"}, {name: "snapshot"}, {name: "size", field: "size_bytes", shape: size},
			{name: "bus"}, {name: "cache"}, {name: "discard"}, {name: "serial"}, {name: "boot_order", shape: integer},
			{name: "wwn"}, {name: "exclude_from_backup", shape: boolean},
			{name: "read_only", shape: boolean}, {name: "read_iops_max", shape: integer}, {name: "write_iops_max", shape: integer},
			{name: "read_bytes_per_second_max", shape: size}, {name: "write_bytes_per_second_max", shape: size}}},
		{name: "cdrom", field: "cdroms", label: "name", many: true, attrs: []attribute{
			{name: "image"}, {name: "bus"}, {name: "boot_order", shape: integer}}},
		{name: "nic", field: "nics", many: true, attrs: []attribute{{name: "network"}, {name: "mac"},
			{name: "addresses", shape: texts}, {name: "firewalls", shape: texts}, {name: "anti_spoof"},
			{name: "model"}, {name: "mtu", shape: integer}, {name: "link"}, {name: "boot_order", shape: integer},
			{name: "pci_slot", shape: integer}, {name: "physical_slot", shape: integer}, {name: "vlans", shape: texts},
			{name: "bytes_per_second_max", shape: size}}},
		{name: "cpu_topology", field: "cpu_topology", attrs: []attribute{
			{name: "sockets", shape: integer}, {name: "cores", shape: integer}, {name: "threads", shape: integer}}},
		cloudInitBlock(),
		{name: "ovf_property", field: "ovf_properties", label: "key", many: true, attrs: []attribute{{name: "value", reference: "value_secret"}}},
		{name: "smbios", field: "smbios", attrs: []attribute{
			{name: "uuid"}, {name: "serial"}, {name: "manufacturer"}, {name: "product"}, {name: "version"}, {name: "sku"}, {name: "family"}}},
		{name: "placement", field: "placement", attrs: []attribute{
			{name: "strategy"}, {name: "node"}, {name: "nodes", shape: labels},
			{name: "affinity", shape: labels}, {name: "anti_affinity", shape: labels}}},
		snapshotsBlock(),
		standbyBlock(),
	}
	return b
}

func cloudInitBlock() block {
	return block{name: "cloud_init", field: "cloud_init",
		attrs: []attribute{{name: "hostname"}, {name: "packages", shape: texts}, {name: "commands", shape: argvs}, {name: "network"},
			{name: "user_data", reference: "user_data_secret"}, {name: "user_data_type"},
			{name: "unattend", field: "unattend_secret", reference: "unattend_secret"}},
		blocks: []block{
			{name: "user", field: "users", label: "name", many: true, attrs: []attribute{
				{name: "ssh_keys", shape: texts}, {name: "sudo", shape: boolean}, {name: "groups", shape: texts},
				{name: "password_hash", reference: "password_hash_secret"},
				{name: "password_secret", reference: "password_secret"}}},
			{name: "file", field: "files", label: "path", many: true, attrs: []attribute{
				{name: "content", reference: "content_secret"}, {name: "mode"}}},
		}}
}

// NewObject makes an empty object of a kind that a file may declare; nil for
// any other kind.
func NewObject(kind string) api.Object {
	if k, _ := api.LookupKind(kind); k.UserEdits && k.Name == kind {
		return k.New()
	}
	return nil
}

// inHCL writes the JSON path of a field as a reader of the file knows it:
// "disks[0].size_bytes" becomes "disk[0].size". It also returns the field's
// shape.
func inHCL(kind, path string) (string, shape) {
	b := kindBlocks()[kind]
	var out []string
	for b != nil && path != "" {
		step, rest, _ := strings.Cut(path, ".")
		field, index, indexed := strings.Cut(step, "[")
		if indexed {
			index = "[" + index
		}
		for i := range b.attrs {
			if a := &b.attrs[i]; a.reference == field && field != "" {
				return strings.Join(append(out, a.name), "."), reference
			}
			if a := &b.attrs[i]; a.json() == field {
				if rest != "" {
					rest = "." + rest
				}
				return strings.Join(append(out, a.name+index+rest), "."), a.shape
			}
		}
		var next *block
		for i := range b.blocks {
			if b.blocks[i].field == field {
				next = &b.blocks[i]
				out = append(out, next.name+index)
			}
		}
		if next == nil {
			break
		}
		b, path = next, rest
	}
	return strings.Join(append(out, path), "."), text
}
