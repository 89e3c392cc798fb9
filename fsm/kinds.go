package fsm

import "github.com/debvisor/debvisor/api"

// The tables of every kind. Rules that involve other rows stand in the file of
// the kind.
var (
	Configs = table[api.Config](api.KindConfig)
	Tenants = table[api.Tenant](api.KindTenant, refers("parent", api.KindTenant, func(t *api.Tenant) []string { return []string{t.Parent} }),
		indexed("dns_domain", func(t *api.Tenant) []string { return t.DNSDomains }),
		refers("price_book", api.KindPriceBook, func(t *api.Tenant) []string { return nameOrNone(t.PriceBook) }))
	Regions  = table[api.Region](api.KindRegion)
	Nodes    = table[api.Node](api.KindNode, indexed("id_of", func(n *api.Node) []string { return []string{n.ID} }))
	Pools    = table[api.Pool](api.KindPool)
	Networks = table[api.Network](api.KindNetwork,
		indexed("device", func(n *api.Network) []string { return []string{n.Device()} }))
	Images = table[api.Image](api.KindImage, indexed("id_of", func(i *api.Image) []string { return []string{i.ID} }),
		indexed("sha256", func(i *api.Image) []string { return nameOrNone(i.SHA256) }),
		indexed("shared", sharedName))
	Volumes = table[api.Volume](api.KindVolume,
		indexed("id_of", func(v *api.Volume) []string { return []string{v.ID} }),
		indexed("pool", func(v *api.Volume) []string { return []string{v.Pool} }),
		indexed("image", func(v *api.Volume) []string { return basisKey(v, v.Image) }),
		indexed("source", func(v *api.Volume) []string { return basisKey(v, v.Source) }),
		indexed("left_behind", func(v *api.Volume) []string { return valueIf(leavesBehind(v), v.Tenant) }),
		indexed("restored_from", func(v *api.Volume) []string { return nameOrNone(v.RestoredFrom) }),
		indexed("import", importOf),
		indexed("owner_vm", func(v *api.Volume) []string { return []string{v.OwnerVM} }))
	VMs = table[api.VM](api.KindVM,
		indexed("id_of", func(v *api.VM) []string { return []string{v.ID} }),
		indexed("volume", volumesOf),
		indexed("scheduled", scheduled),
		indexed("group", groupOf),
		indexed("network", networksOf),
		indexed("mac", macsOf),
		indexed("address", addressesOf),
		indexed("firewall", firewallsOf),
		indexed("image", imagesOf),
		refers("devices", api.KindDevicePool, func(v *api.VM) []string { return v.Devices }),
		refers("secret", api.KindSecret, secretsOf),
		inUseText[api.VM]("is used by vm %s", always("take it out of the VM first")),
		indexed("secret_store", storesOf))
	Instances = table[api.Instance](api.KindInstance,
		indexed("owner", func(i *api.Instance) []string { return []string{i.Owner} }),
		indexed("vm", func(i *api.Instance) []string { return []string{i.VM} }),
		indexed("arriving", func(i *api.Instance) []string {
			if i.Migration == nil {
				return nil
			}
			return []string{i.Migration.To}
		}),
		indexed("unfenced", func(i *api.Instance) []string {
			if i.Recovery == nil || !i.Recovery.Unfenced {
				return nil
			}
			return []string{i.Recovery.From}
		}),
		indexed("former_vm", func(i *api.Instance) []string { return i.FormerVMs }),
		indexed("left_open", leftOpen))
	Replicas = table[api.Replica](api.KindReplica,
		indexed("node", func(r *api.Replica) []string { return []string{r.Node} }),
		indexed("of_id", func(r *api.Replica) []string { return []string{r.OfID} }),
		indexed("pool", func(r *api.Replica) []string { return []string{r.Pool} }))
	Tasks = table[api.Task](api.KindTask,
		indexed("state", func(t *api.Task) []string { return []string{t.State} }),
		indexed("node", func(t *api.Task) []string { return []string{t.Node} }),
		indexed("running", func(t *api.Task) []string { return valueIf(t.State == api.TaskRunning, t.Node) }),
		indexed("active", func(t *api.Task) []string { return valueIf(!t.Ended(), t.Kind+"/"+t.Object) }),
		indexed("active_in", func(t *api.Task) []string { return valueIf(!t.Ended(), t.Tenant) }),
		indexed("ended", func(t *api.Task) []string {
			if !t.Ended() {
				return nil
			}
			return moment(t.EndedAt)
		}),
		indexed("object", func(t *api.Task) []string { return []string{t.Kind + "/" + t.Object} }))
	APIKeys = table[api.APIKey](api.KindAPIKey,
		indexed("hash", func(k *api.APIKey) []string { return []string{k.Hash, k.PreviousHash, k.NextHash} }),
		indexed("role", func(k *api.APIKey) []string { return []string{k.Role} }),
		indexed("owner", func(k *api.APIKey) []string { return nameOrNone(k.Owner) }),
		refers("tenant", api.KindTenant, func(k *api.APIKey) []string { return k.Tenants }),
		refers("into", api.KindSecret, func(k *api.APIKey) []string { return nameOrNone(k.Into) }),
		inUseText[api.APIKey]("holds API key %s, which is put there by itself",
			func(name string) string { return "delete the key first: debvisor key delete " + name }))
	Roles = table[api.Role](api.KindRole, indexed("inherits", func(r *api.Role) []string { return r.Inherits }),
		refers("tenant", api.KindTenant, func(r *api.Role) []string { return r.Tenants }))
	JoinTokens   = table[api.JoinToken](api.KindToken, indexed("hash", func(t *api.JoinToken) []string { return []string{t.Hash} }))
	Seals        = table[api.Seal]("seal")
	Certificates = table[api.Certificate](api.KindCertificate, indexed("not_after", func(c *api.Certificate) []string { return moment(c.NotAfter) }),
		indexed("subject", func(c *api.Certificate) []string { return []string{c.Subject} }))
	RemovedNodes = table[api.RemovedNode]("removed_node")
	Leases       = table[api.NodeLease]("node_lease")
	Snapshots    = table[api.Snapshot](api.KindSnapshot,
		indexed("held", func(s *api.Snapshot) []string { return valueIf(s.Held, s.VMID) }),
		indexed("held_volume", heldVolumes),
		indexed("volume_id", snapshotVolumeIDs),
		indexed("vm_id", func(s *api.Snapshot) []string { return []string{s.VMID} }))
	Users = table[api.User](api.KindUser,
		indexed("role", func(u *api.User) []string { return u.Roles }),
		indexed("provider", func(u *api.User) []string { return nameOrNone(u.Provider) }),
		refers("tenant", api.KindTenant, func(u *api.User) []string { return u.Tenants }))
	OIDCProviders = table[api.OIDCProvider](api.KindOIDC,
		indexed("role", func(o *api.OIDCProvider) []string {
			return granted(o, func(g *api.OIDCGrant) []string { return g.Roles })
		}),
		refers("tenant", api.KindTenant, func(o *api.OIDCProvider) []string {
			return granted(o, func(g *api.OIDCGrant) []string { return g.Tenants })
		}),
		refers("credential", api.KindSecret, func(o *api.OIDCProvider) []string { return nameOrNone(o.Credential()) }),
		inUseText[api.OIDCProvider]("is what the cluster proves itself with to provider %s", always("change or delete the provider first")))
	Credentials = table[api.Credential]("credential")
	Sessions    = table[api.Session](api.KindSession,
		indexed("hash", func(s *api.Session) []string { return []string{s.Hash} }),
		indexed("user", func(s *api.Session) []string { return []string{s.User} }),
		indexed("expires", func(s *api.Session) []string { return moment(s.Expires) }))
	Checkpoints   = table[api.Checkpoint](api.KindCheckpoint)
	Factors       = table[api.Factor](api.KindFactor)
	Secrets       = table[api.Secret](api.KindSecret)
	SealedSecrets = table[api.SealedSecret]("sealed_secret")
	SecretStores  = table[api.SecretStore](api.KindSecretStore,
		refers("credential", api.KindSecret, func(s *api.SecretStore) []string { return nameOrNone(s.Auth.Credential()) }),
		inUseText[api.SecretStore]("is what nodes prove themselves with to secret store %s", always("change or delete the store first")))

	Firewalls   = table[api.Firewall](api.KindFirewall, indexed("group", groupsOf))
	Preferences = table[api.Preferences](api.KindPreferences)
	KeyUses     = table[api.KeyUse]("key_use")
)

// services are the features beside the kernel. Their tables follow the kernel's in a snapshot, so a new one comes last.
func services() []service {
	return []service{
		secretHookService(),
		boardService(),
		trashService(),
		flagService(),
		jobService(),
		hostConfigService(),
		backupService(),
		alertService(),
		costService(),
		regionService(),
		recoveryPlanService(),
		hostNetworkService(),
		deviceService(),
		certificateService(),
		complianceService(),
		pluginService(),
		ownerService(),
		vmIdentityService(),
		firmwareService(),
		importService(),
		overlayService(),
		forwardService(),
		dnsService(),
		runbookService(),
		vulnService(),
		appService(),
		updateService(),
		localStandbyService(),
		ldapService(),
		diskRecordService(),
		externalSecretService(),
		destinationService(),
		powerService(),
		sanService(),
		hostDiskService(),
		backupAssignmentService(),
		signInService(),
		tenantService(),
	}
}

// tables is every table of the kernel, in the order of the snapshot.
func tables() []anyTable {
	return []anyTable{
		Configs, Tenants, Regions, Nodes, Pools, Networks, Images, Volumes, VMs, Instances, Replicas, Tasks,
		APIKeys, JoinTokens, Seals, Certificates, RemovedNodes, Leases, Roles,
		Snapshots, Firewalls,
		Users, Credentials, Sessions,
		OIDCProviders,
		Checkpoints,
		Factors,
		Secrets, SealedSecrets,
		SecretStores,
		Preferences,
		KeyUses,
	}
}

// transitions is every named command of the kernel.
func transitions() []erasable {
	return []erasable{
		InitCluster, RehomeCluster, RecoverCluster, ActivateVersion, ApplyMany, PutSeal, RecordCertificate, IssueCertificate, RevokeCertificate,
		CreateKey, ChangeKey, RotateKey, DeliverKey, RenewKey, StageKey, SettleKey, DeleteKey, UseKeys, CreateToken, DeleteToken, TrimTokens,
		SetPassword, BeginSession, FederateSession, EndSession, EndSessions, EndEverybody, TrimSessions,
		EnrolFactor, ConfirmFactor, RenewCodes, DropFactor, ResetFactor,
		JoinNode, RegisterNode, ReportNode, RenewNodes, ExpireNode, ReleaseNode, DemoteNode, ConfirmOffNode, ScheduleNode, SetVoter, RemoveNode, RetireNode,
		PowerVM, AssignInstance, OpenInstance, FenceInstance, HoldInstance, ReportInstance, ForgetInstance, YieldInstance, DrillInstance, PowerInstance,
		BeginMigration, CommitMigration, AbortMigration, PauseInstance, ResumeInstance, GuardInstance,
		ReportReplica, CheckReplica, SizeReplica, MoveVolume, ForgetReplica,
		MakeImage, ImportImage, AdoptVM,
		ReportFallback, BalanceInstance, BeginRevocation, EndRevocation, ReportWrites, ReportPeerLease, NoteAbsence, FailOverNode,
		CorrectWatchdog, RetimeNode, SetUpHA, HandOverReplicas, CheckSnapshot,
		ReportRedirect, DecideRedirect, MeasureReplicas,
		SubmitTask, DispatchTask, ReportTask, AdvanceTask, ReleaseTask, FinishTask, CancelTask, ExpireTask, TrimTasks,
		ReportSnapshot, RestoreSnapshot, ForgetSnapshot, DueSnapshot, NoteGuestCall,
		NoteAccess, RecordCheckpoint,
		StoreSecret, DescribeSecret, DropSecret, ResealSecret, ScheduleSecret, RotateSecret, RevertSecret, ExpireSecrets,
		SetPreferences,
	}
}

func nameOrNone(name string) []string {
	if name == "" {
		return nil
	}
	return []string{name}
}

// keyIn is the key of a name within a tenant, or nothing for no name.
func keyIn(tenant, name string) []string {
	if name == "" {
		return nil
	}
	return []string{api.Key(tenant, name)}
}

// rules is the rule that a user's put and delete of a kind must pass.
func rules() map[string]any {
	return map[string]any{
		api.KindConfig:      rule[api.Config](checkConfig),
		api.KindTenant:      rule[api.Tenant](checkTenant),
		api.KindRole:        rule[api.Role](checkRole),
		api.KindUser:        rule[api.User](checkUser),
		api.KindOIDC:        rule[api.OIDCProvider](checkProvider),
		api.KindSecretStore: rule[api.SecretStore](checkSecretStore),
		api.KindPool:        rule[api.Pool](checkPool),
		api.KindNetwork:     rule[api.Network](checkNetwork),
		api.KindFirewall:    rule[api.Firewall](checkFirewall),
		api.KindImage:       rule[api.Image](checkImage),
		api.KindVolume:      rule[api.Volume](checkVolume),
		api.KindVM:          rule[api.VM](checkVM),
	}
}
