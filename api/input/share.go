package input

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// The directories of the default mount points.
const (
	poolMounts  = "/mnt/debvisor/pools/"
	storeMounts = "/mnt/debvisor/backups/"
)

func normalizePool(p *api.Pool) {
	lower(&p.Driver)
	if p.NFS == "" {
		return
	}
	if p.Driver == "" || p.Driver == "nfs" {
		p.Driver = api.PoolDir
	}
	p.Shared = true
	p.Path = path.Clean(cmp.Or(p.Path, poolMounts+p.Name))
	p.NFS = nfsSource(p.NFS)
	p.MountOptions = mountOptions(p.MountOptions)
}

func normalizeStore(s *api.BackupStore) {
	s.URL = api.NormalizeStoreURL(s.URL)
	if s.NFS == "" && s.SMB == "" {
		return
	}
	s.URL = cmp.Or(s.URL, storeMounts+s.Name)
	s.NFS = nfsSource(s.NFS)
	s.SMB = smbSource(s.SMB)
	s.MountOptions = mountOptions(s.MountOptions)
}

// nfsSource accepts nfs://HOST/PATH, and a slash at the end.
func nfsSource(text string) string {
	source := strings.TrimSpace(text)
	if rest, isURL := strings.CutPrefix(source, "nfs://"); isURL {
		host, dir, _ := strings.Cut(rest, "/")
		source = strings.TrimSuffix(host, ":") + ":/" + dir
	}
	host, dir, found := strings.Cut(source, ":/")
	if !found {
		return text
	}
	return host + ":/" + strings.TrimRight(dir, "/")
}

// smbSource accepts smb://HOST/SHARE and \\HOST\SHARE.
func smbSource(text string) string {
	source := strings.TrimPrefix(strings.TrimSpace(text), "smb:")
	return cmp.Or(strings.TrimRight(strings.ReplaceAll(source, `\`, "/"), "/"), text)
}

// idleOptions are usual in fstab. They are defaults, are always set, or have no effect in a mount unit.
var idleOptions = []string{"_netdev", "async", "auto", "bg", "defaults", "fg", "intr", "iocharset=utf8", "nofail", "nointr", "nouser"}

// mountOptions accepts the comma-separated lists of fstab.
func mountOptions(given []string) (options []string) {
	for option := range strings.SplitSeq(strings.Join(given, ","), ",") {
		option = strings.Replace(strings.TrimSpace(option), "nfsvers=", "vers=", 1)
		if option == "tcp" {
			option = "proto=tcp"
		}
		if option != "" && !slices.Contains(idleOptions, option) {
			options = append(options, option)
		}
	}
	return options
}
