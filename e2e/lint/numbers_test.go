package lint_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// told is a number that a page promises, and where the code says it.
type told struct{ page, words, file, code string }

var numbers = []told{
	{"README.md", "it fetches 1.26 by itself", "go.mod", "go 1.26"},
	{"README.md", "A node listens on port 7443", "cluster/join.go", `DefaultPort = "7443"`},

	{"docs/failover.md", "when these two take more than 10 s", "cluster/opening.go", "storesPatience = 10 * time.Second"},
	{"docs/deployment/agent.hcl", "snapshot_threshold = 16384", "cluster/cluster.go", "c.SnapshotEntries = 16384"},
	{"docs/deployment/agent.hcl", "trailing_logs = 10240", "cluster/cluster.go", "c.TrailingEntries = 10240"},

	{"docs/api.md", "under the same key within 10 minutes", "fsm/command.go", "RequestMemory = 10 * time.Minute"},
	{"docs/api.md", "refused when the node has not heard from the leader for 5 s", "api/httpd/httpd.go", "StaleLimit = 5 * time.Second"},
	{"docs/api.md", "or the time (10 m at most) is over", "api/httpd/httpd.go", "WaitMax = 10 * time.Minute"},
	{"docs/api.md", "a heartbeat every 10 s", "api/httpd/httpd.go", "Heartbeat = 10 * time.Second"},
	{"docs/api.md", "64 levels deep", "api/httpd/httpd.go", "JSONDepthMax = 64"},
	{"docs/api.md", "and 1000 operations are one entry", "fsm/cluster.go", "OperationsMax = 1000"},
	{"docs/api.md", "More (up to 16 MiB)", "api/httpd/httpd.go", "ApplyBytesMax = 16 << 20"},
	{"docs/api.md", "A JSON object of up to 8 KiB", "api/preferences.go", "PreferencesBytesMax = 8 << 10"},
	{"docs/api.md", "the newest 50,000 changes of the cluster", "api/notice.go", "NoticeRecordsMax = 50_000"},
	{"docs/api.md", "Up to 1000 questions are answered at once", "api/role.go", "QuestionsMax = 1000"},
	{"docs/api.md", "Each is good once, at one node, for ten minutes", "api/user.go", "PassageLife = 10 * time.Minute"},

	{"docs/guide/access.md", "A session lives for 12 hours", "api/user.go", "SessionLife = 12 * time.Hour"},
	{"docs/guide/access.md", "and a user has at most 16", "api/user.go", "SessionsPerUserMax = 16"},
	{"docs/guide/access.md", "The first password is good for 72 hours", "api/user.go", "FirstPasswordLife = 72 * time.Hour"},
	{"docs/guide/access.md", "after five failures in a row", "api/authn/backoff.go", "FreeTries = 5"},
	{"docs/guide/access.md", "up to five minutes, for each address", "api/authn/backoff.go", "BackoffMax = 5 * time.Minute"},
	{"docs/guide/access.md", "not confirmed within 15 minutes", "api/factor.go", "FactorPending = 15 * time.Minute"},
	{"docs/guide/access.md", "ten recovery codes", "api/factor.go", "RecoveryCodesNew = 10"},
	{"docs/guide/access.md", "up to 2,000 of them", "fsm/user.go", "EverybodyMax = 2000"},
	{"docs/guide/access.md", "It lives for 90 days unless you say otherwise", "api/key.go", "KeyLife = 90 * 24 * time.Hour"},
	{"docs/guide/access.md", "in its last 14 days every answer carries its end", "api/key.go", "KeyWarning = 14 * 24 * time.Hour"},
	{"docs/guide/access.md", "the old one works on for seven days", "api/key.go", "KeyOverlap = 7 * 24 * time.Hour"},
	{"docs/guide/access.md", "An owner has at most 64", "api/key.go", "KeysPerOwnerMax = 64"},
	{"docs/guide/access.md", "A tenant has at most 16, and nobody there", "api/role.go", "TenantRolesMax = 16"},
	{"docs/guide/access.md", "| reads | 100, all classes together | 6,000 | 120,000 |", "api/access.go", "defaultAddressRate = 100 defaultUserRate = 6_000 defaultKeyRate = 120_000"},
	{"docs/guide/access.md", "| changes | | 3,000 | 60,000 |", "api/httpd/limit.go", "changeShare = 2"},
	{"docs/guide/access.md", "| event streams and consoles that are opened | | 600 | 12,000 |", "api/httpd/limit.go", "streamShare = 10"},
	{"docs/guide/access.md", "| backups, contents of images, verification of the journal | | 60 | 1,200 |", "api/httpd/limit.go", "exportShare = 100"},

	{"docs/guide/audit.md", "in at most one entry a second", "cluster/audit/audit.go", "Every = time.Second"},
	{"docs/guide/audit.md", "at most 50 different ones are told apart in a second", "cluster/audit/audit.go", "DifferentMax = 50"},
	{"docs/guide/audit.md", "Of strangers alone a node tells once a minute", "cluster/audit/audit.go", "StrangersEvery = time.Minute"},
	{"docs/guide/audit.md", "it keeps 20 different ones of that minute", "cluster/audit/audit.go", "SignInsMax = 20"},
	{"docs/guide/audit.md", "with their first 5 request IDs", "cluster/audit/audit.go", "SignInIDsMax = 5"},
	{"docs/guide/audit.md", "256 such entries wait in the node's data directory", "cluster/audit/audit.go", "BatchesMax = 256"},
	{"docs/guide/audit.md", "Once an hour every node signs the journal", "cluster/ledger.go", "checkpointEvery = time.Hour"},
	{"docs/guide/audit.md", "into a file there first, once a day", "cluster/maintain.go", "archiveEvery = 24 * time.Hour"},
	{"docs/guide/audit.md", "can name up to eight places", "cluster/audit/stream.go", "StreamsMax = 8"},
	{"docs/guide/audit.md", "From a record of more than 8 KiB the changes are left out", "cluster/audit/sink.go", "syslogMessageMax = 8 << 10"},

	{"docs/guide/boards.md", "After two seconds of silence another node asks the board", "cluster/control/boards.go", "boardSuspicion = 2 * time.Second"},
	{"docs/guide/boards.md", "it is asked every six hours", "cluster/control/boards.go", "boardCheck = 6 * time.Hour"},
	{"docs/guide/boards.md", "VMs under a lease start elsewhere after nine seconds", "ha/timing/timing.go", "Watchdog: 3 * time.Second, Expiry: 9 * time.Second"},

	{"docs/guide/certificates.md", "A node's certificate lives for 30 days", "cluster/pki.go", "CertificateLife = 30 * 24 * time.Hour"},
	{"docs/guide/certificates.md", "The certificate of the authority itself lives for ten years", "cluster/pki.go", "caLife = 10 * 365 * 24 * time.Hour"},
	{"docs/guide/certificates.md", "It lives for 7 days unless you say otherwise, at most 90; a user has at most 16 that are good", "api/certificate.go", "UserCertificateLife = 7 * 24 * time.Hour"},
	{"docs/guide/certificates.md", "`debvisor doctor --client` warns a year before", "cmd/debvisor/doctor.go", "authorityLeft = 365 * 24 * time.Hour"},
	{"docs/guide/certificates.md", "The files are looked at every ten seconds", "cluster/owncert.go", "ownCertificateLook = 10 * time.Second"},

	{"docs/guide/consoles.md", "within 30 seconds, on any node", "api/console.go", "TicketLife = 30 * time.Second"},
	{"docs/guide/consoles.md", "keeps the last MiB of what each guest printed (up to 4 MiB before it is cut)", "plugins/libvirt/console.go", "consoleLogMax = 4 << 20"},
	{"docs/guide/consoles.md", "more than 10 bad tickets from one address in a minute, or 64 unused tickets of one key", "api/httpd/ticket.go", "TicketsPerKeyMax = 64"},

	{"docs/guide/consoles.md", "closed with status 4001", "api/console.go", "ConsoleMoved = 4001"},

	{"docs/guide/disks.md", "goes by itself after a week", "cluster/control/snapshots.go", "snapshotCopyMax = 7 * 24 * time.Hour"},
	{"docs/guide/disks.md", "`copies_per_node` (8) of the cluster's configuration and `copies` (4) of a pool", "api/config.go", "defaultCopiesPerNode = 8 defaultCopiesPerPool = 4"},
	{"docs/guide/disks.md", "from `pool_warn_percent` (80) on, and as nearly full from `pool_full_percent` (90) on", "api/config.go", "defaultPoolWarn = 80 defaultPoolFull = 90"},

	{"docs/guide/failover.md", "at once, then after 1, 5, 30 and 60 seconds, without end", "agent/guest.go", "0, time.Second, 5 * time.Second, 30 * time.Second, time.Minute"},
	{"docs/guide/failover.md", "and after two minutes in any case", "ha/recovery/group.go", "GroupWaitMax = 2 * time.Minute"},

	{"docs/guide/grpc.md", "| a call without a deadline | 30 s |", "api/grpcd/grpcd.go", "CallTimeout = 30 * time.Second"},
	{"docs/guide/grpc.md", "| a call with one | 2 minutes |", "api/grpcd/grpcd.go", "CallTimeoutMax = 2 * time.Minute"},
	{"docs/guide/grpc.md", "| a request | 256 KiB", "api/grpcd/grpcd.go", "MessageBytesMax = 256 << 10"},
	{"docs/guide/grpc.md", "256 calls, 1024 streams, 256 streams of health", "api/grpcd/grpcd.go", "StreamsMax = 1024"},

	{"docs/guide/guests.md", "has not brought the guest down in 20 seconds", "plugins/libvirt/stop.go", "stopAgentAlone = 20 * time.Second"},
	{"docs/guide/guests.md", "A guest that still runs after 60 seconds is ended by force", "agent/agent.go", "{&t.StopGrace, time.Minute}"},
	{"docs/guide/guests.md", "Up to eight devices more than the VM had at its start", "plugins/libvirt/device.go", "portsSpare = 8"},
	{"docs/guide/guests.md", "Modules have 128 MiB, or a multiple; there is room for 32 of them", "plugins/libvirt/hotplug.go", "moduleKiB = 128 << 10 moduleSlots = 32"},

	{"docs/guide/images.md", "What has arrived is kept for a day", "plugins/dir/temporary.go", "leftoverAge = 24 * time.Hour"},
	{"docs/guide/images.md", "follows at most five redirects", "plugins/outbound/outbound.go", "RedirectsMax = 5"},
	{"docs/guide/images.md", "An image has at most 16 TiB", "api/image.go", "ImageSizeMax = 16 * TiB"},
	{"docs/guide/images.md", "A node fetches four images at a time", "agent/image.go", "fetchesMax = 4"},
	{"docs/guide/images.md", "takes eight uploads and downloads", "api/httpd/httpd.go", "UploadsMax = 8"},

	{"docs/guide/install.md", "is good for 15 minutes and for one host", "api/key.go", "JoinTokenLife = 15 * time.Minute"},
	{"docs/guide/install.md", "Nodes notice within half a second that their leader is gone", "cluster/cluster.go", "Timing{Heartbeat: 500 * time.Millisecond"},
	{"docs/guide/install.md", "and they wait for three seconds", "cluster/cluster.go", "Timing{Heartbeat: 3 * time.Second"},

	{"docs/guide/migration.md", "300 ms otherwise", "api/migration.go", "DowntimeLimitMSDefault = 300"},
	{"docs/guide/migration.md", "begins again by itself, ten times at most", "api/task.go", "TaskAttemptsMax = 10"},

	{"docs/guide/networks.md", "A firewall has at most 128 rules, an interface at most 8 firewalls", "api/firewall.go", "FirewallRulesMax = 128"},
	{"docs/guide/nodes.md", "A VM that cannot leave is tried three times", "cluster/control/moves.go", "moveTriesMax = 3"},
	{"docs/guide/nodes.md", "takes away at least two per cent", "cluster/place/balance.go", "balanceGainMin = 0.02"},
	{"docs/guide/nodes.md", "below an imbalance of five per cent nothing is", "cluster/place/balance.go", "balanceLevel = 0.05"},
	{"docs/guide/oidc.md", "Answers are cut off at 1 MiB and ten seconds", "plugins/oidc/oidc.go", "Timeout = 10 * time.Second"},

	{"docs/guide/secrets.md", "| size of a value | 32 KiB |", "api/secret.go", "SecretValueMax = 32 << 10"},
	{"docs/guide/secrets.md", "| secrets of a tenant | 500 |", "api/secret.go", "SecretsTenantMax = 500"},
	{"docs/guide/secrets.md", "| secrets of a cluster | 5,000 |", "api/secret.go", "SecretsMax = 5000"},
	{"docs/guide/secrets.md", "| hooks of a tenant | 64 |", "api/secrethook.go", "SecretHooksMax = 64"},
	{"docs/guide/secrets.md", "| stores | 16 |", "api/secretstore.go", "SecretStoresMax = 16"},
	{"docs/guide/secrets.md", "After three failures in a row a node leaves the store alone for 5 seconds", "plugins/vault/breaker.go", "PauseMin = 5 * time.Second"},
	{"docs/guide/secrets.md", "| a question, signing in included | 20 s |", "plugins/vault/vault.go", "Timeout = 20 * time.Second"},

	{"docs/guide/snapshots.md", "A frozen guest thaws after 20 seconds at the latest", "agent/snapshot.go", "freezeLimit = 20 * time.Second"},
	{"docs/guide/access.md", "take at most 64 MiB of a node together", "api/httpd/httpd.go", "StrangersBytesMax = 64 << 20"},
	{"docs/guide/snapshots.md", "64 snapshots for each VM. A schedule keeps at most 60", "api/snapshot.go", "SnapshotsPerVMMax = 64"},
	{"docs/guide/guests.md", "Eight of them stay until the VM is deleted", "plugins/libvirt/kept.go", "keptTimesMax = 8"},
	{"docs/guide/snapshots.md", "sixteen at a time", "api/httpd/prune.go", "PrunedMax = 16"},

	{"docs/guide/statistics.md", "every 5 seconds, in one question to the hypervisor", "api/stats.go", "StatsInterval = 5 * time.Second"},
	{"docs/guide/statistics.md", "The space of its pools is read every 15 seconds", "agent/agent.go", "{&t.Measure, 15 * time.Second}"},
	{"docs/guide/statistics.md", "A point of a pool covers at least 20 seconds", "api/stats.go", "StatsPoolStep = 20 * time.Second"},
	{"docs/guide/statistics.md", "each for at most 2 seconds", "api/stats.go", "StatsNodeTimeout = 2 * time.Second"},
	{"docs/guide/statistics.md", "of at most 2,048 VMs of a node", "agent/stats.go", "seriesMax = 2048"},

	{"docs/runbooks/disk-full.md", "ended with status 75", "cluster/cluster.go", "ExitRestart = 75"},
	{"docs/runbooks/node-remove.md", "exits with status 78", "cmd/debvisor/status.go", "statusRemoved = 78"},

	{"docs/hcl.md", "`FilesMax`, `FileSizeMax` | 100 files of 1 MiB", "api/spec/spec.go", "FilesMax = 100 FileSizeMax = 1 << 20"},
	{"docs/hcl.md", "`BlocksMax` | 20,000 blocks", "api/spec/spec.go", "BlocksMax = 20000"},
	{"docs/hcl.md", "`ProblemsMax` | 20 problems", "api/spec/spec.go", "ProblemsMax = 20"},
	{"docs/hcl.md", `task_retention = "7d"`, "api/config.go", "defaultTaskRetention = 7 * 24 * time.Hour"},
	{"docs/hcl.md", `journal_retention = "365d"`, "api/config.go", "defaultJournalRetention = 365 * 24 * time.Hour"},
	{"docs/hcl.md", "address_rate = 100 # requests a minute", "api/access.go", "defaultAddressRate = 100"},
}

var (
	spaces   = regexp.MustCompile(`\s+`)
	comments = regexp.MustCompile(`//[^\n]*`)
)

// A page promises a number: the code says the same one. Tests of the packages prove that
// the code keeps to it.
func TestNumbersInPagesAreThoseOfTheCode(t *testing.T) {
	t.Parallel()
	texts := map[string]string{}
	read := func(name string) string {
		if texts[name] == "" {
			raw, err := os.ReadFile(filepath.Join(repositoryRoot(t), name))
			if err != nil {
				t.Fatal(err)
			}
			text := string(raw)
			if strings.HasSuffix(name, ".go") {
				text = comments.ReplaceAllString(text, "")
			}
			texts[name] = spaces.ReplaceAllString(text, " ")
		}
		return texts[name]
	}
	for _, n := range numbers {
		if !strings.Contains(read(n.page), n.words) {
			t.Errorf("%s does not say %q any more: change the row, and see whether %s still does", n.page, n.words, n.file)
		}
		if end := regexp.MustCompile(`(^|\W)` + regexp.QuoteMeta(n.code) + `(\W|$)`); !end.MatchString(read(n.file)) {
			t.Errorf("%s says %q, and %s no longer has %s", n.page, n.words, n.file, n.code)
		}
	}
}
