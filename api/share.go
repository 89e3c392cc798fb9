package api

import (
	"path"
	"strings"
)

// Limits of a network share.
const (
	shareLengthMax      = 255
	mountPointLengthMax = 100
	mountOptionsMax     = 16
)

// MountStatus says whether a node has mounted the network share of a pool or a backup store. It is not stored.
type MountStatus struct {
	Node    string   `json:"node"`
	State   string   `json:"state"`            // mounted, mounting, failed, manual (to be mounted by hand) or unknown
	Problem string   `json:"problem,omitzero"` // why the share is not usable
	Steps   []string `json:"steps,omitzero"`   // shell commands that mount the share on a node without host commands
}

// States of a MountStatus.
const (
	MountMounted  = "mounted"
	MountMounting = "mounting"
	MountFailed   = "failed"
	MountManual   = "manual"
	MountUnknown  = "unknown"
)

// These values go into unit files and fstab.
const (
	shareHost    = `([A-Za-z0-9][\w.-]*|\[[0-9A-Fa-f:]+\])`
	plainSegment = `/\.?[\w@+-][\w.@+-]*( [\w.@+-]+)*\$?` // before cluster version 5

	// notInShare has the separators of mount helpers, the dollar sign, which only some versions of systemd expand, and controls. Unlike
	// classes of Unicode, ranges mean the same to every release.
	notInShare   = `\x00-\x20\x7f-\x9f/\\,:"$\x{200e}\x{200f}\x{2028}-\x{202e}\x{2066}-\x{2069}\x{fdd0}-\x{fdef}\x{feff}\x{fffd}-\x{ffff}`
	shareSegment = `/\.?[^.` + notInShare + `]( *[^` + notInShare + `])*\$?`

	commonOption = `noatime|nodiratime|relatime|nosuid|nodev|noexec|rw|hard|(rsize|wsize|port)=\d{1,7}`
)

var (
	nfsSource  = lazyRegexp(`^` + shareHost + `:(/|(` + shareSegment + `)+)$`)
	smbSource  = lazyRegexp(`^//[A-Za-z0-9][\w.-]*(` + shareSegment + `)+$`)
	plainNFS   = lazyRegexp(`^` + shareHost + `:(/|(` + plainSegment + `)+)$`)
	plainSMB   = lazyRegexp(`^//[A-Za-z0-9][\w.-]*(` + plainSegment + `)+$`)
	mountPoint = lazyRegexp(`^/(mnt|srv|media)(/\w[\w.-]*)+$`)
	optionName = lazyRegexp(`^[\w.-]{0,32}`)
	nfsOption  = lazyRegexp(`^(` + commonOption + `|noresvport|nconnect=([1-9]|1[0-6])|` +
		`(timeo|retrans)=\d{1,4}|vers=(3|4|4\.[012])|` +
		`proto=(tcp|rdma)6?|sec=(sys|krb5[ip]?)|xprtsec=m?tls)$`)
	smbOption = lazyRegexp(`^(` + commonOption + `|seal|noserverino|vers=(2\.1|3|3\.0|3\.02|3\.1\.1)|sec=ntlmsspi?)$`)
)

// unsafeMountOptions has the reasons for the refusals that administrators will ask about.
var unsafeMountOptions = map[string]string{
	"soft":       "a slow server would cause I/O errors and corrupt data",
	"softerr":    "a slow server would cause I/O errors and corrupt data",
	"nolock":     "two nodes could write to one file",
	"local_lock": "two nodes could write to one file",
	"nobrl":      "two nodes could write to one file",
	"nocto":      "a node could read outdated data",
	"password":   "every user could read it; use a secret as the credential",
}

func (o *Pool) checkShare(p *problems) {
	checkMountOptions(p, o.NFS, "", o.MountOptions)
	if o.NFS == "" {
		return
	}
	checkNFS(p, o.NFS)
	checkMountPoint(p, "path", o.Path)
	if o.Driver != PoolDir || !o.Shared || o.Device != "" {
		_ = p.add("nfs", "is only for a shared directory pool without a device").Allow("driver %s", PoolDir)
	}
	for _, option := range o.MountOptions {
		if option == "vers=3" {
			_ = p.add("mount_options", "vers=3 is unsafe for a pool: the locks of a failed node would never expire").
				Do("enable NFS 4 on the server")
		}
	}
}

func (s *BackupStore) checkShare(p *problems) {
	checkMountOptions(p, s.NFS, s.SMB, s.MountOptions)
	switch {
	case s.NFS == "" && s.SMB == "":
		return
	case s.NFS != "" && s.SMB != "":
		_ = p.add("smb", "cannot be combined with nfs")
	case s.NFS != "":
		checkNFS(p, s.NFS)
	case !isSMBShare(p, s.SMB): // never shown: it may contain a password
		_ = p.add("smb", "is not the name of an SMB share").Allow("//HOST/SHARE[/DIRECTORY], without a user name")
	case p.checkSecret("credential", s.Credential) != nil:
		_ = p.add("credential", "must name a secret").Do("store USER:PASSWORD first: debvisor secret put NAME")
	}
	checkMountPoint(p, "url", s.URL)
	if s.ForStandbys() {
		_ = p.add("labels", "a store for standbys cannot be on a network share")
	}
}

func isSMBShare(p *problems, source string) bool {
	pattern := smbSource
	if p.plainSharesOnly {
		pattern = plainSMB
	}
	return len(source) <= shareLengthMax && pattern().MatchString(source)
}

func checkNFS(p *problems, source string) {
	pattern := nfsSource
	allowed := `without . or .. as a directory, and without \ , : " $ in the path`
	if p.plainSharesOnly {
		pattern = plainNFS
		allowed = "with letters, digits, spaces and . _ - + @"
	}
	if len(source) > shareLengthMax || !pattern().MatchString(source) {
		_ = p.add("nfs", "is not the name of an NFS export").Allow("HOST:/PATH or [IPV6]:/PATH, %s", allowed)
	}
}

// checkMountPoint keeps a server from supplying the files of the system, e.g. in an empty directory below /etc.
func checkMountPoint(p *problems, field, point string) {
	if len(point) > mountPointLengthMax || path.Clean(point) != point || !mountPoint().MatchString(point) {
		_ = p.add(field, "cannot be the mount point of a share").
			Allow("nothing, or a path below /mnt, /srv or /media of at most %d letters, digits and . _ - /", mountPointLengthMax)
	}
}

func checkMountOptions(p *problems, nfs, smb string, options []string) {
	const field = "mount_options"
	if len(options) > 0 && nfs == "" && smb == "" {
		_ = p.add(field, "are only for a network share")
		return
	}
	if len(options) > mountOptionsMax {
		_ = p.add(field, "has %d options", len(options)).Allow("at most %d", mountOptionsMax)
	}
	safe := nfsOption
	allowed := "vers=4.N, nconnect=1..16, timeo=N, retrans=N, proto=tcp|rdma, sec=sys|krb5p, xprtsec=tls, noresvport"
	if smb != "" {
		safe = smbOption
		allowed = "vers=2.1|3.0|3.1.1, seal, noserverino, sec=ntlmssp|ntlmsspi"
	}
	for _, option := range options {
		if safe().MatchString(option) {
			continue
		}
		name := optionName().FindString(option) // its value may be a password
		if reason := unsafeMountOptions[strings.ToLower(name)]; reason != "" {
			_ = p.add(field, "%s is unsafe: %s", name, reason).Do("omit this option")
			continue
		}
		_ = p.add(field, "the option %q or its value is not supported", name).
			Allow("%s, port=N, rsize=N, wsize=N, noatime", allowed)
	}
}
