package api

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// KindBackup is the kind of Backup.
const KindBackup = "backup"

// The task verbs of backups.
const (
	TaskBackup       = "vm.backup"     // args: BackupArgs
	TaskCopyBackup   = "backup.copy"   // copy it to a second store; args: BackupArgs
	TaskVerifyBackup = "backup.verify" // read and check all of its blocks
	TaskTestBackup   = "backup.test"   // restore it to a temporary VM without network, and boot that
)

var backupKind = describe[Backup](Kind{Name: KindBackup, Plural: "backups", TenantScope: true, Access: AccessWorkload, Since: 2},
	TaskVerb{Name: TaskBackup, Text: "the backup", Kind: KindVM, At: TaskAtOwner, Deadline: BackupDeadline, DeadlineMax: BackupDeadline,
		Args: (*BackupArgs)(nil)},
	TaskVerb{Name: TaskCopyBackup, Text: "the copy of the backup", Kind: KindBackup, At: TaskAtAny, Deadline: BackupDeadline,
		DeadlineMax: BackupDeadline, Args: (*BackupArgs)(nil)},
	TaskVerb{Name: TaskVerifyBackup, Text: "the verification of the backup", Kind: KindBackup, At: TaskAtAny, Deadline: TaskDeadlineMax},
	TaskVerb{Name: TaskTestBackup, Text: "the restore test", Kind: KindBackup, At: TaskAtLeader, Deadline: TaskDeadlineMax})

// The states of a backup.
const (
	BackupCreating = "creating"
	BackupReady    = "ready"
	BackupFailed   = "failed"
	BackupDeleting = "deleting"
)

// Limits of backups.
const (
	BackupsMax     = 200_000 // in the cluster before version 5
	BackupDeadline = 7 * 24 * time.Hour
	BackupsPerNode = 2                // scheduled backups at a time
	BackupRetry    = 15 * time.Minute // after a scheduled backup, copy or maintenance failed
	BackupFullRead = 30 * 24 * time.Hour
)

// LabelRestoreTest marks the temporary VM of a restore test.
const LabelRestoreTest = "debvisor/restore-test"

// Temporary reports whether the VM exists only for a restore test or a test failover.
func (v *VM) Temporary() bool {
	return v.Labels[LabelRestoreTest] != "" || v.Labels[LabelFailoverTest] != ""
}

// Backup is one VM at one instant in one store. It has the labels that the VM had, and outlives it.
type Backup struct {
	Meta
	VM     string `json:"vm"` // name at that time
	VMID   string `json:"vm_id"`
	Store  string `json:"store"`
	Policy string `json:"policy,omitzero"`  // that created it and applies its retention; empty: a user created it
	CopyOf string `json:"copy_of,omitzero"` // name of the backup that it was copied from
	State  string `json:"state"`            // creating, ready, failed or deleting
	Reason string `json:"reason,omitzero"`  // why it failed, or why its deletion waits
	Task   string `json:"task,omitzero"`    // that is creating it
	BackupContent

	Definition string       `json:"definition,omitzero"` // digest of the VM's definition
	Damage     string       `json:"damage,omitzero"`     // why it cannot be restored completely
	VerifiedAt time.Time    `json:"verified_at,omitzero"`
	Test       *RestoreTest `json:"test,omitzero"` // the last restore test

	Plan     string `json:"plan,omitzero"`     // recovery plan that stored it and applies its retention
	Point    uint64 `json:"point,omitzero"`    // number of its recovery point
	PowerOn  bool   `json:"power_on,omitzero"` // a failover to that point starts the VM
	Diverged bool   `json:"diverged,omitzero"` // it has the writes that a forced failover left behind, and is kept until a user deletes it

	Kept          bool     `json:"kept,omitzero" since:"3"`                    // nothing deletes it until a user releases it
	Note          string   `json:"note,omitzero" since:"3" private:"personal"` // why it is kept
	ExcludedDisks []string `json:"excluded_disks,omitzero" since:"3"`          // disks of the VM that it does not hold
	Safety        bool     `json:"safety,omitzero" since:"3"`                  // it holds what a restore was about to replace

	StoredHold BackupHold `json:"stored_hold,omitzero" since:"3"` // kept, note and diverged as the store has recorded them

	HeldAt  time.Time      `json:"held_at,omitzero" since:"5"` // it is kept for an incident, with the VM's other copies
	Anomaly *BackupAnomaly `json:"anomaly,omitzero" since:"5"` // the backup after it was unusual

	LaterForks *BackupForks `json:"later_forks,omitzero" since:"5"` // rollbacks and restores that have changed its descent

	AlsoKept bool   `json:"also_kept,omitzero" since:"6"`                    // it is held, and stays kept when the hold is released
	KeepNote string `json:"keep_note,omitzero" since:"6" private:"personal"` // its note afterward

	Canceled bool `json:"canceled,omitzero" since:"6"` // it has failed only because its task was canceled

	ReservedBytes int64 `json:"reserved_bytes,omitzero" since:"6"` // counted against the tenant's quota until the backup's size is known

	// uploaded to a locked bucket by attempts that failed; counted against the tenant's quota
	AbandonedBytes int64 `json:"abandoned_bytes,omitzero" since:"6"`

	FormerTenant string `json:"former_tenant,omitzero" since:"7"` // that created it, if it was assigned to a tenant with another name

	PolicyID string `json:"policy_id,omitzero" since:"7"` // of the policy that created it
}

// TenantInStore is the name under which the store keeps and encrypts the backup.
func (b *Backup) TenantInStore() string { return cmp.Or(b.FormerTenant, b.Tenant) }

// BackupHold is why retention must not delete a backup, or a recovery not choose it. The store records it, so that it outlasts the cluster.
type BackupHold struct {
	Kept     bool   `json:"kept,omitzero"`
	Note     string `json:"note,omitzero"`
	Diverged bool   `json:"diverged,omitzero"`
	Incident bool   `json:"incident,omitzero" since:"5"`
	AlsoKept bool   `json:"also_kept,omitzero" since:"6"`

	LaterForks *BackupForks `json:"later_forks,omitzero" since:"5"`
}

// Hold returns the backup's current hold; zero: it has none.
func (b *Backup) Hold() BackupHold {
	return BackupHold{Kept: b.Kept, Note: b.Note, Diverged: b.Diverged, Incident: !b.HeldAt.IsZero(), AlsoKept: b.AlsoKept,
		LaterForks: b.LaterForks}
}

// BackupContent describes what was written to the store.
type BackupContent struct {
	Manifest    string        `json:"manifest,omitzero"` // ID in the store
	Time        time.Time     `json:"time"`              // instant that the disks show
	Disks       []BackupDisk  `json:"disks,omitzero"`
	HostState   bool          `json:"host_state,omitzero"`  // it has UEFI variables or TPM state
	Quiesced    bool          `json:"quiesced,omitzero"`    // the guest's file systems were frozen
	Stopped     bool          `json:"stopped,omitzero"`     // the guest was not running
	FullRead    string        `json:"full_read,omitzero"`   // why a whole disk was read; empty: only changed blocks were
	DataBytes   int64         `json:"data_bytes,omitzero"`  // size of the disks without zeros
	ReadBytes   int64         `json:"read_bytes,omitzero"`  // read from the disks
	NewBytes    int64         `json:"new_bytes,omitzero"`   // blocks that the store did not have, before compression
	AddedBytes  int64         `json:"added_bytes,omitzero"` // added to the store
	Duration    time.Duration `json:"duration_ns,omitzero"`
	LockedUntil time.Time     `json:"locked_until,omitzero"`
}

// BackupDisk is one disk in a backup.
type BackupDisk struct {
	Name      string `json:"name"`
	SizeBytes int64  `json:"size_bytes"`
	Pool      string `json:"pool"`
	VolumeID  string `json:"volume_id"`

	Stamped bool `json:"stamped,omitzero" since:"5"` // its shared pool has noted the time of this backup
	Marked  bool `json:"marked,omitzero" since:"5"`  // its volume has dropped the marks of earlier backups in this store
}

// RestoreTest is the result of restoring and booting a backup.
type RestoreTest struct {
	Time     time.Time     `json:"time"`
	Passed   bool          `json:"passed"`
	Duration time.Duration `json:"duration_ns"` // from the request until the guest was up: the measured RTO
	Detail   string        `json:"detail,omitzero"`
}

// BootUnconfirmed reports whether a test has passed without a sign of life from the guest. Every release stores that in Detail.
func (t *RestoreTest) BootUnconfirmed() bool {
	return t != nil && t.Passed && strings.HasPrefix(t.Detail, "restored and started")
}

// Good reports whether the backup can be restored, as far as the cluster knows.
func (b *Backup) Good() bool { return b.State == BackupReady && b.Damage == "" }

// StateText is the state, or "damaged".
func (b *Backup) StateText() string {
	if b.State == BackupReady && !b.Good() {
		return "damaged"
	}
	return b.State
}

// Disk finds a disk by its name; nil: the backup has none.
func (b *BackupContent) Disk(name string) *BackupDisk {
	if i := slices.IndexFunc(b.Disks, func(d BackupDisk) bool { return d.Name == name }); i >= 0 {
		return &b.Disks[i]
	}
	return nil
}

// Validate implements Object.
func (b *Backup) Validate() error {
	var p problems
	b.check(&p, true)
	p.addErr(CheckName("vm", b.VM))
	if b.FormerTenant != "" {
		p.addErr(CheckName("former_tenant", b.FormerTenant))
	}
	if !IsUUID(b.VMID) || b.Manifest != "" && !IsUUID(b.Manifest) {
		_ = p.add("manifest", "the IDs of the VM and the manifest must be UUIDs")
	}
	checkOneOf(&p, "state", b.State, BackupCreating, BackupReady, BackupFailed, BackupDeleting)
	for _, text := range []string{b.Policy, b.CopyOf, b.FullRead, b.Plan} {
		checkText(&p, "full_read", text, TextLengthMax)
	}
	checkText(&p, "note", b.Note, TextLengthMax)
	if len(b.Disks) > DisksMax {
		_ = p.add("disks", "has %d disks", len(b.Disks)).Allow("at most %d", DisksMax)
		return p.err()
	}
	for _, d := range b.Disks {
		p.addErr(CheckName("disks.name", d.Name))
		p.addErr(CheckName("disks.pool", d.Pool))
	}
	return p.err()
}

// BackupDefinition is a VM as backups saw it. Its name is a digest, so that backups of an unchanged VM share it.
type BackupDefinition struct {
	Meta
	VM              VM  `json:"vm"`
	HardwareVersion int `json:"hardware_version,omitzero"`

	Volumes   []Volume       `json:"volumes,omitzero" since:"3"`   // of all disks
	Firewalls []Firewall     `json:"firewalls,omitzero" since:"3"` // of the interfaces, and those that their rules name
	Excluded  []ExcludedDisk `json:"excluded,omitzero" since:"3"`  // disks without data in the backup; vm does not list them

	Hardware *GuestHardware `json:"hardware,omitzero" since:"4"` // hardware of the VM's instance

	RecordsForks bool `json:"records_forks,omitzero" since:"5"` // the cluster has recorded every rollback and restore since
}

// Validate implements Object.
func (d *BackupDefinition) Validate() error { return d.validateWith(problems{}) }

func (d *BackupDefinition) validateWith(p problems) error {
	if err := d.Hardware.Validate(); err != nil {
		return err
	}
	vm := d.VM
	vm.Disks = d.AllDisks()
	return vm.validateWith(p)
}

// BackupMetadata is what an encrypted manifest holds besides the disks. It is part of the format of stores.
type BackupMetadata struct {
	Backup     Backup            `json:"backup,omitzero"`
	Definition *BackupDefinition `json:"definition,omitzero"`
	Secrets    map[string][]byte `json:"secrets,omitzero"`                     // that the VM refers to, by name
	FullReadAt time.Time         `json:"full_read_at,omitzero"`                // when change tracking was last checked
	Passphrase string            `json:"passphrase,omitzero" private:"secret"` // of a cluster backup, which has none of the above

	TenantID string `json:"tenant_id,omitzero"` // in the cluster that wrote the backup; omitted up to release 1.3.0

	// Only in recovery points.
	SecretVersions map[string]uint64 `json:"secret_versions,omitzero"`
	Firewalls      []Firewall        `json:"firewalls,omitzero"` // that the VM uses

	StandbyRound uint64 `json:"standby_round,omitzero"` // number of the round that wrote it for a standby on another node

	// Only in the points of such a standby.
	Mark          string `json:"mark,omitzero"`           // change mark that the next round compares with; default: the manifest's ID
	ChangeRecords []byte `json:"change_records,omitzero"` // what has changed since the VM's last backups, for a planned promotion
}

// BackupArgs are the arguments of TaskBackup and TaskCopyBackup.
type BackupArgs struct {
	Store     string `json:"store"`
	Name      string `json:"name,omitzero"`            // of the new backup; default: the VM's name and the time
	Full      bool   `json:"full,omitzero"`            // read all blocks, not only changed ones
	Bandwidth int64  `json:"bandwidth_bytes,omitzero"` // per second; default: no limit
	Policy    string `json:"policy,omitzero"`          // count it as a backup of this policy

	Safety bool `json:"safety,omitzero" since:"3"` // a restore is about to replace the VM, so this does not count as its newest backup
}

// Validate checks the arguments on their own.
func (a *BackupArgs) Validate() error {
	var p problems
	p.addErr(CheckName("store", a.Store))
	if a.Name != "" {
		p.addErr(CheckName("name", a.Name))
	}
	checkBandwidth(&p, a.Bandwidth)
	return p.err()
}

// RestoreBackupArgs say what to restore, and where.
type RestoreBackupArgs struct {
	Name      string `json:"name,omitzero"`       // of the VM, or with disk of the new volume; default: the VM's former name
	Disk      string `json:"disk,omitzero"`       // restore only this disk, to a new volume
	Replace   bool   `json:"replace,omitzero"`    // replace the disks and definition of the backup's VM, or of the VM in name
	Pool      string `json:"pool,omitzero"`       // for all disks; default: their former pools
	Node      string `json:"node,omitzero"`       // default: chosen by the cluster
	Network   string `json:"network,omitzero"`    // for all interfaces; default: their former networks
	NoNetwork bool   `json:"no_network,omitzero"` // omit all interfaces
	Start     bool   `json:"start,omitzero"`      // start the VM once its disks are restored
	Live      bool   `json:"live,omitzero"`       // start the VM at once, and restore its disks while it runs

	// take damaged blocks from a copy in another store, or else write zeros and list them
	Salvage bool `json:"salvage,omitzero" since:"3"`
	// kvm or xen; default: the VM's own, or kvm if no reachable node has that
	Hypervisor string `json:"hypervisor,omitzero" since:"3"`
	// omit the user-data, commands, files and packages of cloud-init; default: true for a copy of a guest that has booted
	SkipFirstBoot *bool `json:"skip_first_boot,omitzero"`
	// replace the addresses and MACs that other VMs have taken, instead of refusing
	NewAddresses bool `json:"new_addresses,omitzero"`
}

// KeepBackupArgs say why a backup is kept.
type KeepBackupArgs struct {
	Note string `json:"note,omitzero"`
}

// CopyBackupArgs say where a backup is copied to.
type CopyBackupArgs struct {
	Store     string `json:"store"`
	Bandwidth int64  `json:"bandwidth_bytes,omitzero"` // per second; default: no limit
}

// BackupSelection selects VMs, also deleted ones, in order to restore them. A VM must match all fields that are set.
type BackupSelection struct {
	VM      string
	Labels  map[string]string
	Lost    bool   // VMs with a disk on a node that was confirmed off or removed, or whose restore has failed
	Missing bool   // VMs that do not exist
	Store   string // use only the backups in this store
	Damaged bool   // also use damaged backups
}

// NewestBackups lists the backup to restore for each selected VM, highest priority first.
type NewestBackups struct {
	VMs   []NewestBackup `json:"vms"`
	Notes []string       `json:"notes,omitzero"` // warnings about VMs that the selection cannot restore
}

// NewestBackup is the newest usable backup of one VM.
type NewestBackup struct {
	VM     string `json:"vm"`              // current or last name
	Backup string `json:"backup,omitzero"` // empty: it has none
	Exists bool   `json:"exists,omitzero"` // the VM exists, so a restore has to replace it
	Reason string `json:"reason,omitzero"` // why it has none, or why a newer one was skipped

	VMIDs []string `json:"vm_ids,omitzero"` // its current ID, and those in its backups
}

// Restored is the answer to a restore. The disks are filled afterwards; their replicas show the progress.
type Restored struct {
	VM      *VM      `json:"vm,omitzero"`
	Volumes []string `json:"volumes"`
	Notes   []string `json:"notes,omitzero"` // what differs from the VM in the backup
	Hints   []string `json:"hints,omitzero"` // the notes without commands and flags; absent: they have none
}

// VolumeRestore marks a volume that is still to be filled from a backup. Its name is the volume's ID.
type VolumeRestore struct {
	Meta
	Backup    string `json:"backup"` // key
	Disk      string `json:"disk"`
	HostState bool   `json:"host_state,omitzero"` // also restore the UEFI variables and TPM state of the volume's VM
	Live      bool   `json:"live,omitzero"`       // the guest uses the volume while it is being filled
	Stale     bool   `json:"stale,omitzero"`      // the cluster was restored since, so the volume may have been used
	Since     string `json:"since,omitzero"`      // key of a backup that the volume holds already; only the differences are written
	Update    bool   `json:"update,omitzero"`     // the volume exists

	Salvage bool `json:"salvage,omitzero" since:"3"` // damaged blocks do not fail the restore

	Point *StandbyPoint `json:"point,omitzero" since:"3"` // instead of a backup: the volume holds it, and only its host state is restored

	Remote *RegionPoint `json:"remote,omitzero" since:"5"` // instead of a backup
}

// Validate implements Object.
func (*VolumeRestore) Validate() error { return nil }

// BackupFilesMax is how many entries the listing of a directory in a backup has.
const BackupFilesMax = 10_000

// The types of a BackupFile.
const (
	FileDirectory = "directory"
	FileRegular   = "file"
	FileSymlink   = "symlink"
	FileOther     = "other"
)

// BackupFiles lists a directory in a backup, or one file. The root lists the file systems of the backup's disks.
type BackupFiles struct {
	Path      string       `json:"path"`
	Type      string       `json:"type"` // of the path itself
	Files     []BackupFile `json:"files"`
	Truncated bool         `json:"truncated,omitzero"` // the directory has more entries
}

// BackupFile is an entry of a directory in a backup. It comes from a guest, so none of it can be trusted.
type BackupFile struct {
	Name       string    `json:"name"`
	Type       string    `json:"type"` // directory, file, symlink or other
	SizeBytes  int64     `json:"size_bytes,omitzero"`
	ModifiedAt time.Time `json:"modified_at,omitzero"`
	Detail     string    `json:"detail,omitzero"` // the target of a link, or the type of a file system and why it cannot be read
}

// PruneBackupsArgs select the backups of a tenant that a rule of retention is applied to.
type PruneBackupsArgs struct {
	Retention
	VM    string `json:"vm,omitzero"`    // default: every VM
	Store string `json:"store,omitzero"` // default: every store
}

// PrunedBackups lists the backups that are being deleted.
type PrunedBackups struct {
	Backups []string `json:"backups"`
	More    bool     `json:"more,omitzero"` // the request must be repeated for the rest
}

// How well a VM is protected.
const (
	ProtectionOK      = "protected"
	ProtectionAtRisk  = "at risk" // a condition is failing or unknown, or the newest backup has 80 % of the RPO
	ProtectionOverdue = "overdue"
	ProtectionNone    = "unprotected" // no policy covers it, or it has no good backup in a usable store
)

// Values of the label "check", which distinguishes the conditions that one backup policy gives a VM.
const (
	CheckBackup      = "backup"
	CheckCopy        = "copy"
	CheckRestoreTest = "test"
)

// BackupStatus says whether VMs can be restored.
type BackupStatus struct {
	VMs    []VMBackupStatus    `json:"vms"`
	Stores []StoreBackupStatus `json:"stores"`

	Warnings []string `json:"warnings,omitzero"` // about policies, e.g. that retention is suspended
	Hints    []string `json:"hints,omitzero"`    // the warnings without commands and flags; absent: they have none
}

// VMBackupStatus is the protection of one VM.
type VMBackupStatus struct {
	Tenant      string        `json:"tenant"`
	VM          string        `json:"vm"`
	Protection  string        `json:"protection"`
	Reason      string        `json:"reason,omitzero"`
	Policies    []string      `json:"policies,omitzero"`
	Newest      string        `json:"newest,omitzero"` // newest good backup in a usable store
	NewestAt    time.Time     `json:"newest_at,omitzero"`
	RPO         time.Duration `json:"rpo_ns,omitzero"`
	RTO         time.Duration `json:"rto_ns,omitzero"`
	Test        *RestoreTest  `json:"test,omitzero"`
	DailyChange int64         `json:"daily_change_bytes,omitzero"` // new data per day, over the recent backups

	ExcludedFrom  []string `json:"excluded_from,omitzero"`  // policies that select the VM, and skip it because it is excluded
	ExcludedDisks []string `json:"excluded_disks,omitzero"` // disks that policies omit
}

// StoreBackupStatus is the size of one store.
type StoreBackupStatus struct {
	Store       string  `json:"store"`
	State       string  `json:"state"`
	Error       string  `json:"error,omitzero"`
	Backups     int     `json:"backups"`
	Damaged     int     `json:"damaged,omitzero"`
	DataBytes   int64   `json:"data_bytes"` // sum over all backups
	UsedBytes   int64   `json:"used_bytes"`
	DedupRatio  float64 `json:"dedup_ratio,omitzero"` // data_bytes to used_bytes, including compression
	DailyGrowth int64   `json:"daily_growth_bytes,omitzero"`
	Lock        string  `json:"lock,omitzero"` // for how long new backups are locked, and who enforces that
}
