// Command bench measures debvisor on this machine, side by side with bare Raft
// on the same stores and with Debian's etcd, and prints each figure next to
// the one that was asked for.
//
// Everything that is compared runs in the same minutes on the same disk, in
// turns, and is given as the median of the turns and as a ratio: absolute
// numbers change with the machine, ratios hold. Nothing here decides whether a
// test passes.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// section measures some figures. It blocks until it has, or ctx ends.
type section struct {
	name string
	what string
	run  func(ctx context.Context, b *bench) error
}

func sections() []section {
	return []section{
		{"kernel", "Apply, restore and placement, in this process", kernel},
		{"writes", "committed puts next to bare Raft and etcd", writes},
		{"tracing", "committed puts with tracing next to those without", tracing},
		{"reads", "linearizable and stale reads next to etcd", reads},
		{"access", "knowing who asks and whether it is allowed, and verifying a journal", access},
		{"create", "from the request to the running guest, simulated", create},
		{"lists", "a list of 20,000 VMs, 1,000 blocking queries", lists},
		{"start", "from process start to the first committed write", start},
		{"failover", "leader killed to the next committed write", failover},
		{"powercut", "power cut to the restart of a VM, with peer leases next to without", powerCuts},
		{"bigfile", "whether guests with peer leases freeze while 5,000 VMs are applied and started", bigFile},
		{"cli", "start of the CLI next to restic version", cliStart},
		{"idle", "memory and processor of an idle node, size of the binary", idle},
		{"idledisk", "what the nodes of an empty cluster write to their disks", idleDisk},
		{"footprint", "one node with 100 VMs and every service", footprint},
		{"reports", "each service at 1,000 VMs next to 100", reports},
		{"tenfold", "a furnished cluster next to one with a tenth of its VMs", tenfold},
		{"growth", "the CPU for each VM in a cluster next to one with an eighth of its VMs", growth},
		{"ransomware", "which events in a guest make its backup look encrypted", ransomware},
		{"aged", "whether guests freeze in a furnished cluster with a large audit log", aged},
		{"upgrade", "whether guests freeze while such a cluster is upgraded from -baseline", upgraded},
		{"users", "a mix of users that ramps up and down", users},
		{"hundred", "the renewals of 100 idle nodes", hundred},
		{"image", "a 1 GiB image next to cp and sha256sum, and a clone of it", imported},
		{"unpack", "importing a zstd and a gzip image next to the unpacking program and sha256sum", unpacked},
		{"import", "importing a disk into a volume next to qemu-img convert", importTimes},
		{"block", "4 KiB requests through QEMU's block layer next to hand-tuned options", blockLayer},
		{"san", "a qcow2 image on a block device next to the raw device", sanVolume},
		{"subclusters", "a linked clone with qcow2 subclusters next to one without", subclusters},
		{"backup", "backing up and restoring a disk image next to restic", backups},
		{"guestbackup", "backups of a real guest next to qemu-img and restic, and its writes meanwhile", guestBackups},
		{"busybackup", "a VM that rewrites 1.2 GiB while it is backed up to a slow store", busyBackup},
		{"store", "backups, checks and collections in stores of up to 1 TiB", largeStores},
		{"panel", "the web panel in a browser", panelled},
		{"watchers", "what 200 open panels cost a node at rest", watched},
		{"statistics", "a reading of the counters of 500 VMs", statistics},
		{"history", "memory of the metric history of 100 VMs, and a year of one next to Prometheus", metricHistory},
		{"stream", "a stream through the node port next to a plain socket", streams},
		{"overlay", "TCP across a network that spans the cluster next to a VXLAN link built by hand", overlayThroughput},
		{"migration", "how long a guest stands still next to virsh migrate --live", downtimes},
		{"migrationtime", "total time of a live migration next to virsh migrate --parallel --tls", migrationTimes},
		{"disksize", "each disk operation on 2 TiB next to 2 GiB, with the same data", diskSizes},
		{"vmstart", "from vm start to the guest's first output, next to virsh start", startTimes},
		{"guestio", "fio and iperf3 in a guest next to one with the devices of a new Proxmox VE VM", guestIO},
		{"jobburst", "1,000 host commands that are due in the same second", withJobs("jobburst", jobBurst)},
		{"jobslots", "10,000 slots while the leader is killed every 20 s", withJobs("jobslots", jobSlots)},
		{"regions", "replication and a forced failover between two regions", regions},
		{"jobidle", "what 10,000 idle jobs cost", withJobs("jobidle", jobIdle)},
		{"terraform", "tofu plan of 500 unchanged VMs", terraformTime},
		{"health", "debvisor health and diagnose on 10,000 VMs", healthTime},
		{"plan", "the plan of one edit among 10,000 VMs", planTime},
		{"inventory", "the Ansible inventory of 2,000 running VMs", inventoryTime},
		{"compliance", "writes with 100 enforcing rules next to none, and a report on 10,000 VMs", complianceCosts},
		{"cost", "Apply with metering next to Apply without, and a month of 10,000 VMs", costs},
		{"anomaly", "the Numenta Anomaly Benchmark through anomaly replay", anomalies},
		{"dns", "CPU for a DNS query next to PowerDNS and Knot, and the delay of a change", dnsServing},
		{"dnsmemory", "memory for 100,000 DNS records", dnsMemory},
		{"vuln", "matching 1,000 inventories, and the memory for importing a feed of 1 GiB", vulnerabilities},
		{"large", "restart of a node that holds 100,000 VMs", large},
	}
}

// bench is one run.
type bench struct {
	binary   string // bin/debvisor
	baseline string // an earlier binary; empty: none
	dir      string // scratch
	nab      string // folder of the Numenta Anomaly Benchmark
	diskRows string // of the section disksize, separated by commas; empty: all
	turns    int
	window   time.Duration // of one turn of a load
	kills    int
	vms      int   // of a furnished cluster
	auditMB  int64 // size of its audit log
	moves    int   // of a guest, by debvisor and by virsh each
	rows     []row

	peerLeases bool // in the section aged
}

// row is one figure.
type row struct {
	section, figure, measured, goal, verdict string
}

func main() {
	b := &bench{}
	var only, out, step string
	flag.StringVar(&b.binary, "binary", "bin/debvisor", "the program to measure")
	flag.StringVar(&b.baseline, "baseline", "", "an earlier debvisor, for the sections plan, powercut and upgrade")
	flag.IntVar(&b.turns, "turns", 3, "turns of each load; the median counts")
	flag.DurationVar(&b.window, "window", 3*time.Second, "length of a turn")
	flag.IntVar(&b.vms, "vms", 500, "VMs in the sections tenfold, growth, aged and upgrade")
	flag.Int64Var(&b.auditMB, "audit-mb", 4000, "size of the audit log in the sections aged and upgrade, in MB")
	flag.BoolVar(&b.peerLeases, "peer-leases", false, "turn peer leases on in the section aged")
	flag.IntVar(&b.kills, "kills", 30, "leader kills")
	flag.IntVar(&b.moves, "moves", 20, "migrations by debvisor, and as many by virsh")
	flag.StringVar(&b.nab, "nab", "", "folder of the Numenta Anomaly Benchmark, with data/ and labels/")
	flag.StringVar(&only, "only", "", "sections to run, separated by commas; empty: all")
	flag.StringVar(&b.diskRows, "rows", "", "rows of the section disksize, separated by commas; empty: all")
	flag.StringVar(&out, "out", "", "write the results to this file as well, as Markdown")
	flag.StringVar(&step, "backup-step", "", "run one step of the backup section; bench passes this flag to itself")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	run := func() error { return b.all(ctx, only, out) }
	if step != "" {
		run = func() error { return backupStep(ctx, step, flag.Arg(0)) }
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		stop()
		os.Exit(1)
	}
}

func (b *bench) all(ctx context.Context, only, out string) error {
	dir, err := os.MkdirTemp(os.Getenv("DEBVISOR_BENCH_DIR"), "debvisor-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	b.dir = dir
	var failed error
	for _, s := range sections() {
		if only != "" && !strings.Contains(","+only+",", ","+s.name+",") {
			continue
		}
		fmt.Printf("%s: %s\n", s.name, s.what)
		from := len(b.rows)
		if err := s.run(ctx, b); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", s.name, err))
			if ctx.Err() != nil {
				return failed
			}
			fmt.Println("  failed:", err)
		}
		for i := range b.rows[from:] {
			r := &b.rows[from+i]
			r.section = s.name
			fmt.Printf("  %-44s %-34s %s %s\n", r.figure, r.measured, r.goal, r.verdict)
		}
	}
	if out == "" || failed != nil {
		return failed
	}
	return os.WriteFile(out, []byte(b.markdown()+notes(out)), 0o644)
}

// notesTitle begins what people wrote below the figures of a file.
const notesTitle = "\n## What limits the missed figures\n"

// notes is what people wrote below the figures of the file that is there, to
// be kept; empty when there is none.
func notes(path string) string {
	old, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	at := bytes.Index(old, []byte(notesTitle))
	if at < 0 {
		return ""
	}
	return string(old[at:])
}

// add notes a figure. A goal of "" means that none was set.
func (b *bench) add(figure, measured, goal string, met bool) {
	verdict := ""
	switch {
	case goal != "" && met:
		verdict = "reached"
	case goal != "":
		verdict = "MISSED"
	}
	b.rows = append(b.rows, row{figure: figure, measured: measured, goal: goal, verdict: verdict})
}

func (b *bench) markdown() string {
	var w strings.Builder
	fmt.Fprintf(&w, "# Benchmarks\n\nMeasured %s on %d processors (%s/%s), %s. Repeat with `make bench`.\n\n",
		time.Now().UTC().Format("2006-01-02"), runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, memory())
	w.WriteString("Loads run in turns on one machine that also runs the load generator, so ratios count and absolute\n" +
		"numbers do not. debvisor is three processes and is asked over HTTP and TLS with a key, which it checks,\n" +
		"logs and journals. Bare Raft is hashicorp/raft with the same log store and an empty state machine, three\n" +
		"members over plain TCP in one process, which calls Apply itself; it pipelines, debvisor does not. etcd is\n" +
		"Debian's, three processes on the same disk, asked over gRPC: plain, or with TLS on all connections and a token.\n\n")
	section := ""
	for _, r := range b.rows {
		if r.section != section {
			section = r.section
			fmt.Fprintf(&w, "\n## %s\n\n| figure | measured | goal | |\n|---|---|---|---|\n", section)
		}
		fmt.Fprintf(&w, "| %s | %s | %s | %s |\n", r.figure, r.measured, r.goal, r.verdict)
	}
	return w.String()
}

func memory() string {
	raw, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return "memory unknown"
	}
	var kib int64
	if _, err := fmt.Sscanf(string(raw), "MemTotal: %d kB", &kib); err != nil {
		return "memory unknown"
	}
	return fmt.Sprintf("%.0f GiB of memory", float64(kib)/(1<<20))
}
