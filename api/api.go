// Package api holds the objects of a debvisor cluster, the rules each of them
// obeys on its own, and the codes of the errors that clients can act on.
//
// One struct per kind serves the HTTP API, HCL files, the command line, the
// replicated log, snapshots and the Go client. The package imports the
// standard library only, and holds no state.
//
// Field names in JSON are never renamed or reused. An added field carries
// omitzero, and its zero value means "as before".
package api

import "slices"

// The kinds of object, as they appear in paths, log operations and "KIND/NAME".
const (
	KindTenant      = "tenant"
	KindRegion      = "region"
	KindNode        = "node"
	KindPool        = "pool"
	KindVolume      = "volume"
	KindImage       = "image"
	KindNetwork     = "network"
	KindFirewall    = "firewall"
	KindVM          = "vm"
	KindInstance    = "instance"
	KindReplica     = "replica"
	KindTask        = "task"
	KindSnapshot    = "snapshot"
	KindConfig      = "config"
	KindRole        = "role"
	KindUser        = "user"
	KindOIDC        = "oidc_provider"
	KindSession     = "session"
	KindCertificate = "certificate"
	KindAPIKey      = "api_key"
	KindToken       = "join_token"
	KindCheckpoint  = "checkpoint" // only in the journal
	KindFactor      = "factor"
	KindSecret      = "secret"
	KindSecretStore = "secret_store"
)

// Kind describes one kind of object to code that treats kinds alike: routes,
// HCL, the command line and authorization.
type Kind struct {
	Name        string // singular, as in "vm"
	Plural      string // as in the path "/v1/vms"
	TenantScope bool   // keyed "tenant/name" rather than "name"
	UserEdits   bool   // users may put and delete it; HCL may declare it

	Access AccessClass // what the built-in roles may do; zero: admins alone
	Since  uint32      // cluster version that brings it; zero: the first
}

// descriptor is all that a kind declares. It is apart from Kind, which programs compare with ==.
type descriptor struct {
	Kind
	new   func() Object
	verbs []TaskVerb

	selectors []string
	filters   []string
	hasOwner  bool
}

// describe declares the kind whose objects are of type T, and the task verbs that it brings.
func describe[T any, P interface {
	*T
	Object
}](k Kind, verbs ...TaskVerb) descriptor {
	for i := range verbs {
		verbs[i].Since = max(verbs[i].Since, k.Since)
	}
	return descriptor{Kind: k, new: func() Object { return P(new(T)) }, verbs: verbs}
}

// selects names the fields that select other objects by their labels, as JSON paths without list indexes.
func (d descriptor) selects(fields ...string) descriptor {
	d.selectors = fields
	return d
}

// filtersBy names the optional lists and maps that match everything if they are omitted, as JSON paths without list indexes.
// The server refuses one that is present and empty.
func (d descriptor) filtersBy(fields ...string) descriptor {
	d.filters = fields
	return d
}

// owned declares that an object acts on others with the permissions of whoever saved it last. Apply records that from
// cluster version 3 on, so adding it to a kind that a frozen version has needs a new version.
func (d descriptor) owned() descriptor {
	d.hasOwner = true
	return d
}

// descriptors has every kind, in the order of Kinds: a kind comes after those that it refers to.
var descriptors = []descriptor{
	describe[Config](Kind{Name: KindConfig, Plural: "config", UserEdits: true, Access: AccessSetting}),
	costConfigKind, priceBookKind, nodeCostKind, softwareLicenseKind, licenseIssuerKind,
	describe[Tenant](Kind{Name: KindTenant, Plural: "tenants", UserEdits: true, Access: AccessSetting}).filtersBy("pools", "backup_stores"),
	budgetKind, licenseKind,
	describe[Role](Kind{Name: KindRole, Plural: "roles", UserEdits: true, Access: AccessPublic &^ DevelopersRead}).
		filtersBy("tenants", "rules.names", "rules.labels", "rules.addresses", "rules.windows"),
	describe[User](Kind{Name: KindUser, Plural: "users", UserEdits: true, Access: AuditorsRead}).filtersBy("tenants", "addresses"),
	destinationKind,
	describe[SecretStore](Kind{Name: KindSecretStore, Plural: "secret_stores", UserEdits: true, Access: AccessPublic}),
	describe[OIDCProvider](Kind{Name: KindOIDC, Plural: "oidc_providers", UserEdits: true, Access: AccessPublic &^ OperatorsRead}).
		filtersBy("grants.tenants"),
	ldapKind,
	describe[Region](Kind{Name: KindRegion, Plural: "regions", Access: AccessInfrastructure}),
	describe[Node](Kind{Name: KindNode, Plural: "nodes", Access: AccessInfrastructure}),
	boardKind,
	devicePoolKind, deviceInventoryKind,
	describe[Pool](Kind{Name: KindPool, Plural: "pools", UserEdits: true, Access: AccessInfrastructure}).filtersBy("nodes"),
	describe[Network](Kind{Name: KindNetwork, Plural: "networks", UserEdits: true, TenantScope: true, Access: AccessWorkload}).
		filtersBy("ranges"),
	describe[Firewall](Kind{Name: KindFirewall, Plural: "firewalls", UserEdits: true, TenantScope: true, Access: AccessWorkload}).
		filtersBy("rules.cidrs", "rules.groups", "rules.ports", "rules.icmp_types"),
	describe[Image](Kind{Name: KindImage, Plural: "images", UserEdits: true, TenantScope: true, Access: AccessWorkload}),
	describe[Volume](Kind{Name: KindVolume, Plural: "volumes", UserEdits: true, TenantScope: true, Access: AccessWorkload}),
	describe[VM](Kind{Name: KindVM, Plural: "vms", UserEdits: true, TenantScope: true, Access: AccessWorkload}).
		filtersBy("placement.nodes").selects("placement.nodes", "placement.affinity", "placement.anti_affinity"),
	forwardKind,
	dnsZoneKind, dnsRecordKind,
	flagKind,
	secretHookKind,
	trashKind,
	pluginKind, pluginStateKind,
	jobKind, jobStateKind, jobRunKind,
	hostConfigKind, configVersionKind, hostRolloutKind, hostStateKind, hostNetworkKind,
	acmeCertificateKind, serviceCertificateKind, certificateStateKind,
	backupStoreKind, backupStoreStateKind, backupPolicyKind, backupKind,
	recoveryPlanKind, replicationKind, failoverKind,
	complianceRuleKind, complianceReportKind,
	monitoringConfigKind, receiverKind, rotationKind, onCallOverrideKind, alertRuleKind, alertRouteKind, silenceKind, alertKind, baselineKind,
	runbookKind, proposalKind,
	vulnConfigKind, catalogKind, appKind,
	describe[Instance](Kind{Name: KindInstance, Plural: "instances", Access: AccessInfrastructure}),
	describe[Replica](Kind{Name: KindReplica, Plural: "replicas", Access: AccessInfrastructure}),
	describe[Task](Kind{Name: KindTask, Plural: "tasks", Access: AccessInfrastructure}),
	describe[Snapshot](Kind{Name: KindSnapshot, Plural: "snapshots", TenantScope: true, Access: AccessWorkload}),
	describe[Session](Kind{Name: KindSession, Plural: "sessions", Access: AccessCredential}),
	describe[Certificate](Kind{Name: KindCertificate, Plural: "certificates", Access: AccessCredential}),
	describe[APIKey](Kind{Name: KindAPIKey, Plural: "api_keys", Access: AccessCredential}),
	describe[JoinToken](Kind{Name: KindToken, Plural: "join_tokens", Access: AccessCredential}),
	describe[Factor](Kind{Name: KindFactor, Plural: "factors", Access: AuditorsRead}),
	describe[Secret](Kind{Name: KindSecret, Plural: "secrets", TenantScope: true, Access: AccessWorkload}),
}

// Kinds lists every kind that the HTTP API shows, in the order in which a file
// that declares several of them is applied.
func Kinds() []Kind {
	out := make([]Kind, len(descriptors))
	for i := range descriptors {
		out[i] = descriptors[i].Kind
	}
	return out
}

// LookupKind finds a kind by its singular or plural name.
func LookupKind(name string) (Kind, bool) {
	for i := range descriptors {
		if k := &descriptors[i].Kind; k.Name == name || k.Plural == name {
			return *k, true
		}
	}
	return Kind{}, false
}

// New returns an empty object of the kind; nil if the kind is not one of Kinds.
func (k Kind) New() Object {
	for i := range descriptors {
		if descriptors[i].Name == k.Name {
			return descriptors[i].new()
		}
	}
	return nil
}

// Selectors lists the fields that select other objects by their labels, as JSON paths without list indexes.
func (k Kind) Selectors() []string { return slices.Clone(k.descriptor().selectors) }

// Filters lists the optional fields that must not be present and empty, as JSON paths without list indexes.
func (k Kind) Filters() []string { return slices.Clone(k.descriptor().filters) }

// HasOwner reports whether objects of the kind act on others with the permissions of an Owner.
func (k Kind) HasOwner() bool { return k.descriptor().hasOwner }

func (k Kind) descriptor() descriptor {
	for i := range descriptors {
		if descriptors[i].Name == k.Name {
			return descriptors[i]
		}
	}
	return descriptor{}
}

// Key is the table key of an object of this kind: "tenant/name" for kinds that
// belong to a tenant, "name" for the others.
func (k Kind) Key(tenant, name string) string {
	if k.TenantScope {
		return Key(tenant, name)
	}
	return name
}
