package daemon

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/mounttable"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service/hardware/probe"
)

const (
	encryptionTimeout = 10 * time.Second
	libvirtState      = "/var/lib/libvirt"
)

type encryption struct {
	node  api.NodeEncryption
	pools map[string]string
}

func (d *Daemon) configureAgent(c *agent.Config) {
	c.CheckUnlocked = d.checkUnlocked
	c.ReportEncryption = d.reportEncryption
}

func (d *Daemon) poolPath(p *api.Pool) string {
	return cmp.Or(p.Path, filepath.Join(d.node.DataDir, "pools", p.Name))
}

// checkUnlocked also protects a pool that this node has not marked yet, such as a new one.
func (d *Daemon) checkUnlocked(p *api.Pool) error {
	if !p.Files() || p.SeenByAll() {
		return nil
	}
	host := &probe.Host{Root: os.DirFS("/")}
	if locked := host.Locked(); len(locked) > 0 && host.Unmounted(d.poolPath(p)) {
		return lockedError(p, locked)
	}
	return nil
}

// lockedError names all locked devices, because their content is not visible.
func lockedError(p *api.Pool, devices []string) error {
	var units []string
	for _, name := range devices {
		units = append(units, cmdline.Quote("systemd-cryptsetup@"+strings.ReplaceAll(name, "-", `\x2d`)))
	}
	return api.Errorf(api.CodeUnavailable, "its encrypted storage is locked").On(api.KindPool, p.Name).
		Do("unlock it on this node: systemctl start %s", strings.Join(units, " "))
}

// reportEncryption runs after the pools were measured, so it never takes an empty mount point for an available pool's storage.
func (d *Daemon) reportEncryption(ctx context.Context, report *fsm.NodeReport) {
	found, err := d.encryptions.Do(ctx, "the check", encryptionTimeout, func() (_ encryption, err error) {
		defer panics.CatchError(ctx, &err)
		return d.checkEncryption(ctx), nil
	})
	if err == nil {
		report.Encryption = found.node
	} else if ctx.Err() == nil {
		d.node.Logger.Warn("cannot check the encryption of the storage; keeping the last result", "error", err)
	}
	view := d.node.Cluster.State().Read()
	locked := (&probe.Host{Root: os.DirFS("/")}).Locked()
	for i := range report.Pools {
		status := &report.Pools[i]
		pool := fsm.Pools.Get(view, status.Pool)
		now := found.pools[status.Pool]
		switch {
		case pool == nil || pool.SeenByAll():
		case status.Reason == "":
			status.Encryption = cmp.Or(now, status.Encryption)
		case len(locked) > 0 && (d.checkUnlocked(pool) != nil || vanished(pool, status.Encryption, now)):
			status.Locked = true
			status.Reason = lockedError(pool, locked).Error()
		}
	}
}

// vanished tells an unavailable pool whose encrypted devices are gone from one with another fault. now is empty after a timeout.
func vanished(p *api.Pool, last, now string) bool {
	if p.Files() {
		return last == api.EncryptionVerified && now != last
	}
	return last != api.EncryptionPlain && cmp.Or(now, api.EncryptionUnknown) == api.EncryptionUnknown
}

func (d *Daemon) checkEncryption(ctx context.Context) encryption {
	check := (&probe.Host{Root: os.DirFS("/"), Run: d.runProgram}).Encryption()
	mounts, _ := mounttable.Read(os.DirFS("/")) // without it, directories are unknown
	directory := func(path string) string { return check.Of(ctx, d.directory(ctx, mounts, api.KindNode, "", path)) }
	found := encryption{pools: map[string]string{}}
	for p := range fsm.Pools.All(d.node.Cluster.State().Read()) {
		switch {
		case !p.On(d.node.Name) || p.SeenByAll():
		case p.Files():
			found.pools[p.Name] = directory(d.poolPath(p))
		default:
			found.pools[p.Name] = check.Of(ctx, probe.Use{LVM: p.LVM, ZFS: p.ZFS})
		}
	}
	found.node.DataDirectory = directory(d.node.DataDir)
	if d.scratchDir != "" { // it takes over a job of the data directory
		found.node.DataDirectory = api.WeakestEncryption(found.node.DataDirectory, directory(d.scratchDir))
	}
	found.node.Libvirt = directory(libvirtState)
	found.node.Swap = check.Swap(ctx, mounts)
	found.node.Passphrase = check.Passphrase(ctx, mounts)
	return found
}
