package vmdefaults

import "github.com/debvisor/debvisor/api"

const (
	// StoragePath is the route that answers with UsableStorage.
	StoragePath = "/v1/usable-storage"
	// SetupPath is the route that takes a TenantSetup.
	SetupPath = "/v1/tenant-setup"
	// AutoSubnet lets the cluster choose the subnet of a TenantSetup.
	AutoSubnet = "auto"
)

// UsableStorage names the pools and backup stores that a tenant may use. It has no locations, credentials or usage.
type UsableStorage struct {
	Pools        []StorageChoice `json:"pools" doc:"pools for volumes"`
	BackupStores []StorageChoice `json:"backup_stores" doc:"stores for backups"`
}

// StorageChoice is a pool or a backup store.
type StorageChoice struct {
	Name    string `json:"name" doc:"name of the pool or store"`
	Default bool   `json:"default,omitzero" doc:"the CLI and the panel use it unless the user chooses another one"`
	Shared  bool   `json:"shared,omitzero" doc:"for a pool: all of its nodes see the same volumes"`
}

// TenantSetup is a new tenant with the objects that its first VM needs.
type TenantSetup struct {
	Tenant      api.Tenant `json:"tenant" doc:"the tenant, with its quota and default pool"`
	Subnet      string     `json:"subnet,omitzero" doc:"subnet of its default network, or auto; omitted without a bridge: no network"`
	Bridge      string     `json:"bridge,omitzero" doc:"host bridge of that network; omitted: NAT"`
	VLAN        int        `json:"vlan,omitzero" doc:"VLAN ID on that bridge"`
	BackupStore string     `json:"backup_store,omitzero" doc:"store for daily backups of all its VMs; omitted: no backup policy"`
	User        string     `json:"user,omitzero" doc:"name of its first user, who still needs a password; omitted: no user"`
	Role        string     `json:"role,omitzero" doc:"role of that user in the tenant; default: developer"`
}

// ForPeer reports whether a store was created for the recovery points of another region. That region can read it, so it is never
// the default.
func ForPeer(store *api.BackupStore, peer *api.Region) bool {
	return peer.Store == "" && store.Name == peer.StoreName() || peer.ClusterID != "" && store.Labels[api.LabelFromRegion] == peer.ClusterID
}
