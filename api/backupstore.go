package api

import (
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"
)

// The kinds of backup stores.
const (
	KindBackupStore      = "backup_store"
	KindBackupStoreState = "backup_store_state"
)

// TaskMaintainStore opens a backup store, deletes expired backups, and does what its arguments ask; args: MaintainArgs.
const TaskMaintainStore = "backup_store.maintain"

var (
	backupStoreKind = describe[BackupStore](Kind{Name: KindBackupStore, Plural: "backup_stores", UserEdits: true, Access: AccessPublic,
		Since: 2}, TaskVerb{Name: TaskMaintainStore, Text: "the maintenance of the backup store", Kind: KindBackupStore, At: TaskAtAny,
		Deadline: BackupDeadline, DeadlineMax: BackupDeadline, Args: (*MaintainArgs)(nil)})
	backupStoreStateKind = describe[BackupStoreState](Kind{Name: KindBackupStoreState, Plural: "backup_store_states",
		Access: AccessPublic, Since: 2})
)

// Limits of backup stores.
const (
	BackupStoresMax       = 64
	BackupLockMax         = 10 * 366 * 24 * time.Hour
	BackupCompressionMax  = 19
	BackupParallelDefault = 4
	BackupParallelMax     = 256
	RecoveryKeysMax       = 8
	RetiredKeysMax        = 256 // the oldest are forgotten
	BackupGenerationsMax  = 256 // of the keys of one store
	BackupScrubDays       = 30  // the daily scrub reads every pack once in this time, by default
	BackupUsageDays       = 31  // daily samples of a store's size
	ClusterBackupsKept    = 14
)

// BackupStore is a directory or an S3 bucket that holds encrypted, deduplicated backups.
type BackupStore struct {
	Meta
	Description string `json:"description,omitzero"`
	URL         string `json:"url"` // absolute path, s3://HOST/BUCKET[/PREFIX], or s3+http://... without TLS
	// public age keys (age1...) whose private keys open the store without the cluster
	RecoveryKeys []string `json:"recovery_keys,omitzero"`
	Node         string   `json:"node,omitzero" refers:"node"` // has the directory and serves it to nodes that lack it; default: a voter

	Region          string `json:"region,omitzero"`                        // of the bucket
	Credential      string `json:"credential,omitzero" hcl:"secret"`       // secret of the default tenant: ACCESS_KEY:SECRET_KEY
	PruneCredential string `json:"prune_credential,omitzero" hcl:"secret"` // used for maintenance, so that credential need not delete

	Lock        time.Duration `json:"lock_ns,omitzero"`     // no user can delete a new backup for this long; a bucket needs object lock
	Compression int           `json:"compression,omitzero"` // zstd level, 1 to 19; default 3
	Parallel    int           `json:"parallel,omitzero"`    // scheduled backups at a time; default 4

	// former recovery keys, which cannot return; a change that removes a recovery key must list it here
	RetiredKeys []string `json:"retired_keys,omitzero" since:"3"`

	// NFS export that the nodes mount at the url, as HOST:/PATH; the url then defaults to /mnt/debvisor/backups/NAME
	NFS string `json:"nfs,omitzero" since:"4"`
	// SMB share that the nodes mount at the url, as //HOST/SHARE; the credential then holds USER:PASSWORD
	SMB          string   `json:"smb,omitzero" since:"4"`
	MountOptions []string `json:"mount_options,omitzero" since:"4"` // further options of the NFS or SMB mount, e.g. vers=4.1

	// time in which the daily scrub reads all data once, e.g. 90d or 12w, or never; default 30d; providers may bill it as a download
	ScrubEvery string `json:"scrub_every,omitzero" since:"6"`
}

// Directory reports whether the store is a directory and not a bucket.
func (s *BackupStore) Directory() bool { return strings.HasPrefix(s.URL, "/") }

// LockText is the duration of the lock and who enforces it; empty: the store has no lock.
func (s *BackupStore) LockText() string {
	switch {
	case s.Lock == 0:
		return ""
	case s.Directory():
		return TimeSpan(s.Lock) + ", enforced by debvisor"
	}
	return TimeSpan(s.Lock) + ", enforced by the bucket"
}

// Slots is how many scheduled backups write to the store at a time.
func (s *BackupStore) Slots() int { return cmp.Or(s.Parallel, BackupParallelDefault) }

var (
	recoveryRecipient = lazyRegexp(`^age1[02-9ac-hj-np-z]{58}$`)
	bucketRegion      = lazyRegexp(`^[A-Za-z0-9_-]{0,63}$`)
)

// NormalizeStoreURL rewrites the usual spellings of a store's location into the stored one.
func NormalizeStoreURL(text string) string {
	text = strings.TrimSpace(text)
	for _, p := range [][2]string{{"file://", ""}, {"s3:https://", "s3://"}, {"s3:http://", "s3+http://"}, {"s3+https://", "s3://"},
		{"https://", "s3://"}, {"http://", "s3+http://"}} {
		if rest, ok := strings.CutPrefix(text, p[0]); ok {
			text = p[1] + rest
		}
	}
	if strings.HasPrefix(text, "/") {
		return path.Clean(text)
	}
	return strings.TrimRight(text, "/")
}

// Validate implements Object.
func (s *BackupStore) Validate() error { return s.validateWith(problems{}) }

func (s *BackupStore) validateWith(p problems) error {
	s.check(&p, false)
	checkDescription(&p, s.Description)
	s.checkLocation(&p)
	s.checkShare(&p)
	s.checkScrub(&p)
	if len(s.RecoveryKeys) > RecoveryKeysMax {
		_ = p.add("recovery_keys", "has %d keys", len(s.RecoveryKeys)).Allow("at most %d", RecoveryKeysMax)
	}
	for _, key := range s.RecoveryKeys {
		if !recoveryRecipient().MatchString(key) { // never shown: it may be the private key
			_ = p.add("recovery_keys", "has a value that is not a public key").Allow("public age keys, which begin with age1")
			break
		}
	}
	if slices.ContainsFunc(s.RetiredKeys, func(key string) bool { return !IsRecoveryRecipient(key) }) {
		_ = p.add("retired_keys", "has a value that is not a public key").Allow("public age keys, which begin with age1")
	}
	checkSpan(&p, "lock_ns", s.Lock, time.Second, BackupLockMax)
	if s.Compression < 0 || s.Compression > BackupCompressionMax {
		_ = p.add("compression", "is %d", s.Compression).Allow("1 to %d", BackupCompressionMax)
	}
	if s.Parallel < 0 || s.Parallel > BackupParallelMax {
		_ = p.add("parallel", "is %d", s.Parallel).Allow("1 to %d", BackupParallelMax)
	}
	return p.err()
}

func (s *BackupStore) checkLocation(p *problems) {
	const allowed = "an absolute path, or s3://HOST/BUCKET"
	checkText(p, "url", s.URL, TextLengthMax)
	if s.Directory() {
		if s.URL == "/" || s.URL != path.Clean(s.URL) {
			_ = p.add("url", "is not a plain path below /").Allow(allowed)
		}
		forS3 := s.Region != "" || s.Credential != "" && s.SMB == "" || s.PruneCredential != ""
		if p.bucketLocksOnly && (forS3 || s.Lock != 0) {
			_ = p.add("url", "is a directory; lock, region and credentials are only for S3")
		} else if forS3 {
			_ = p.add("url", "is a directory; region and credentials are only for S3")
		}
		if s.Node != "" {
			p.addErr(CheckName("node", s.Node))
		}
		return
	}
	switch u, err := url.Parse(s.URL); {
	case err != nil || u.Scheme != "s3" && u.Scheme != "s3+http" || u.Hostname() == "" || strings.Trim(u.Path, "/") == "":
		_ = p.add("url", "is neither an absolute path nor the URL of a bucket").Allow(allowed)
		return
	case u.User != nil || u.RawQuery != "" || u.Fragment != "":
		_ = p.add("url", "contains a user name or parameters").Allow(allowed).Do("put the access key into a secret, and name it as credential")
	}
	if s.Node != "" {
		_ = p.add("node", "is only for directories")
	}
	if !bucketRegion().MatchString(s.Region) {
		_ = p.add("region", "is not the name of a region").Allow("e.g. eu-central-1")
	}
	if s.Credential == "" {
		_ = p.add("credential", "is missing").Allow("the name of a secret that holds ACCESS_KEY:SECRET_KEY")
	}
	for _, c := range [][2]string{{"credential", s.Credential}, {"prune_credential", s.PruneCredential}} {
		if c[1] != "" && p.checkSecret(c[0], c[1]) != nil { // never shown: it may be the key itself
			_ = p.add(c[0], "is not the name of a secret").Do("store ACCESS_KEY:SECRET_KEY first: debvisor secret put NAME")
		}
	}
}

// BackupStoreState is what the cluster knows of a backup store.
type BackupStoreState struct {
	Meta
	StoreID    string   `json:"store_id,omitzero"`   // written into the store
	Node       string   `json:"node,omitzero"`       // that has the directory
	Generation int      `json:"generation,omitzero"` // of the keys that encrypt new data; 0: the store is not open yet
	Epoch      uint64   `json:"epoch,omitzero"`      // of this cluster as the store's writer; 0: read-only
	Recipients []string `json:"recipients,omitzero"` // recovery keys that open the store now

	UsedBytes int64         `json:"used_bytes,omitzero"`
	Usage     []UsageSample `json:"usage,omitzero"` // one for each day, oldest first

	MaintainedAt    time.Time `json:"maintained_at,omitzero"` // last daily maintenance
	ClusterBackupAt time.Time `json:"cluster_backup_at,omitzero"`
	CollectedAt     time.Time `json:"collected_at,omitzero"` // last garbage collection
	ScrubbedAt      time.Time `json:"scrubbed_at,omitzero"`

	Error    string    `json:"error,omitzero"` // of the last maintenance task; empty: it succeeded
	FailedAt time.Time `json:"failed_at,omitzero"`

	Warning         string        `json:"warning,omitzero" since:"3"`             // about its location, as of the last maintenance
	BucketRetention time.Duration `json:"bucket_retention_ns,omitzero" since:"3"` // for which the bucket itself locks every upload

	Outage     string    `json:"outage,omitzero" since:"3"`      // why the leader's probe cannot use the store; empty: it can
	ReturnedAt time.Time `json:"returned_at,omitzero" since:"3"` // end of the last outage

	Unlisted bool `json:"unlisted,omitzero" since:"4"` // the cluster was restored, and has not listed its backups since

	SavedLock     time.Duration `json:"saved_lock_ns,omitzero" since:"5"`  // the lock as the store itself has recorded it
	UnlockingKeys bool          `json:"unlocking_keys,omitzero" since:"5"` // the next maintenance unlocks the files of retired recovery keys

	ReadWithoutNode bool `json:"read_without_node,omitzero" since:"6"` // its node is down, and the leader has it mounted
}

// UsageSample is the size of a store at one time.
type UsageSample struct {
	Time      time.Time `json:"time"`
	UsedBytes int64     `json:"used_bytes"`
}

// Validate implements Object.
func (s *BackupStoreState) Validate() error { return nil }

// Writable reports whether the cluster may write backups to the store.
func (s *BackupStoreState) Writable() bool { return s.Generation > 0 && s.Epoch > 0 }

// Text describes the state in a word.
func (s *BackupStoreState) Text() string {
	switch {
	case s.Error != "" || s.Outage != "":
		return "error"
	case s.Generation == 0:
		return "opening"
	case s.Epoch == 0:
		return "read-only"
	}
	return "ready"
}

// TextFor is Text, given the state of the store's condition backup_failed.
func (s *BackupStoreState) TextFor(condition string) string {
	switch {
	case condition == ConditionFailing && s.Text() != "read-only":
		return "error"
	case condition == ConditionUnknown && s.Generation > 0:
		return ConditionUnknown
	}
	return s.Text()
}

// MaintainArgs are the arguments of TaskMaintainStore.
type MaintainArgs struct {
	Daily    bool `json:"daily,omitzero"`     // back up the cluster, collect garbage, and scrub one share
	GC       bool `json:"gc,omitzero"`        // collect garbage
	Scrub    bool `json:"scrub,omitzero"`     // read and check every pack
	Rotate   bool `json:"rotate,omitzero"`    // begin a new generation of keys
	Rewrite  bool `json:"rewrite,omitzero"`   // encrypt all data again under the newest generation
	Attach   bool `json:"attach,omitzero"`    // open an existing store with a recovery key; set by the cluster
	TakeOver bool `json:"take_over,omitzero"` // with attach: become the store's only writer

	Generation int `json:"generation,omitzero"` // that a rotation leads to; set by the cluster

	RecoveryKey string `json:"recovery_key,omitzero" since:"3"` // with rotate: public key that replaces all recovery keys

	ClusterBackup bool `json:"cluster_backup,omitzero" since:"4"` // write a backup of the cluster's state now

	Assign *AssignBackupsArgs `json:"assign,omitzero" since:"7"` // give unassigned backups to tenants
}

// Validate checks the arguments on their own.
func (a *MaintainArgs) Validate() error {
	switch {
	case a.RecoveryKey == "":
		return nil
	case !a.Rotate || a.Attach:
		return Invalid("recovery_key", "is only for a rotation").Do("also set rotate")
	case !IsRecoveryRecipient(a.RecoveryKey): // never shown: it may be the private key
		return Invalid("recovery_key", "is not a public key").Allow("a public age key, which begins with age1")
	}
	return nil
}

// AttachArgs ask to open an existing store.
type AttachArgs struct {
	RecoveryKey string       `json:"recovery_key"`       // content of the key file; it is sealed, used once and deleted
	TakeOver    bool         `json:"take_over,omitzero"` // become the store's only writer; otherwise it is read-only
	Store       *BackupStore `json:"store,omitzero"`     // its definition, if the cluster does not have one yet
}

// BackupGrant is what a node gets from the voters to work on a store.
type BackupGrant struct {
	Keys        BackupKeyring `json:"keys"`                  // of one tenant, or of the whole store for its maintenance
	KeysVersion uint64        `json:"keys_version,omitzero"` // of the sealed keyring; 0: the store has no keys yet
	Credential  string        `json:"credential,omitzero"`
	RecoveryKey string        `json:"recovery_key,omitzero"` // while the store is being attached
}
