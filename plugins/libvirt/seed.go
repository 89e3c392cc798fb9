package libvirt

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/kdomanski/iso9660"
	"go.yaml.in/yaml/v3"

	"github.com/debvisor/debvisor/api"
)

// seedVolume is the label by which cloud-init finds a NoCloud seed.
const seedVolume = "CIDATA"

type metaData struct {
	InstanceID    string `yaml:"instance-id"`
	LocalHostname string `yaml:"local-hostname"`
}

type userData struct {
	Hostname   string      `yaml:"hostname,omitempty"`
	Users      []seedUser  `yaml:"users,omitempty"`
	Packages   []string    `yaml:"packages,omitempty"`
	WriteFiles []seedWrite `yaml:"write_files,omitempty"`
	RunCmd     [][]string  `yaml:"runcmd,omitempty"`
}

type seedUser struct {
	Name       string   `yaml:"name"`
	SSHKeys    []string `yaml:"ssh_authorized_keys,omitempty"`
	Sudo       string   `yaml:"sudo,omitempty"`
	LockPasswd bool     `yaml:"lock_passwd"`
	Passwd     string   `yaml:"hashed_passwd,omitempty"` // cloud-init ignores "passwd" for an existing account
}

type seedWrite struct {
	Path        string `yaml:"path"`
	Content     string `yaml:"content"`
	Permissions string `yaml:"permissions"`
}

// buildSeed renders a NoCloud seed (an ISO 9660 image with user-data, meta-data, vendor-data
// and, if given, network-config). instanceID is what makes cloud-init run
// again when it changes; vm names the guest where no host name is set. Every
// generated value goes through a YAML encoder, so none can add a key.
func buildSeed(seed *api.CloudInit, instanceID, vm string) ([]byte, error) {
	files, err := seedFiles(seed, instanceID, vm)
	if err != nil {
		return nil, err
	}
	return buildISO(seedVolume, files)
}

func buildISO(label string, files []seedDocument) ([]byte, error) {
	w, err := iso9660.NewWriter()
	if err != nil {
		return nil, fmt.Errorf("build seed: %w", err)
	}
	defer func() { _ = w.Cleanup() }()
	for _, f := range files {
		if err := w.AddFile(bytes.NewReader(f.content), f.name); err != nil {
			return nil, fmt.Errorf("build seed: %w", err)
		}
	}
	var out bytes.Buffer
	if err := w.WriteTo(&out, label); err != nil {
		return nil, fmt.Errorf("build seed: %w", err)
	}
	return out.Bytes(), nil
}

type seedDocument struct {
	name    string
	content []byte
}

func seedFiles(seed *api.CloudInit, instanceID, vm string) ([]seedDocument, error) {
	hostname := seed.Hostname
	if hostname == "" {
		_, hostname, _ = strings.Cut(vm, ".") // TENANT.NAME
		if hostname == "" {
			hostname = vm
		}
	}
	user := userData{Hostname: hostname, Packages: seed.Packages}
	user.RunCmd = slices.Concat(shellCommands(seed.Users), doasCommands(seed.Users), seed.Commands)
	for _, u := range seed.Users {
		item := seedUser{Name: u.Name, SSHKeys: u.SSHKeys, LockPasswd: u.PasswordHash == "", Passwd: u.PasswordHash}
		if u.Sudo {
			item.Sudo = "ALL=(ALL) NOPASSWD:ALL"
		}
		user.Users = append(user.Users, item)
	}
	for _, f := range seed.Files {
		mode := f.Mode
		if mode == "" {
			mode = "0644"
		}
		user.WriteFiles = append(user.WriteFiles, seedWrite{Path: f.Path, Content: f.Content, Permissions: mode})
	}
	userText, err := cloudConfig(user)
	if seed.UserData != "" {
		userText, err = combineUserData(seed, user)
	}
	if err != nil {
		return nil, err
	}
	metaText, err := yaml.Marshal(metaData{InstanceID: instanceID, LocalHostname: hostname})
	if err != nil {
		return nil, fmt.Errorf("encode meta-data: %w", err)
	}
	out := []seedDocument{
		{"user-data", userText},
		{"meta-data", metaText},
		{"vendor-data", vendorData(seed)},
	}
	if seed.Network != "" {
		network, err := networkConfig(seed.Network)
		if err != nil {
			return nil, err
		}
		out = append(out, seedDocument{"network-config", network})
	}
	return out, nil
}

// preferBash is a script that changes the login shell of the accounts in its arguments from /bin/sh,
// the default of Debian's useradd, to bash. The "shell" key of cloud-init cannot do this: it would
// lock users out of an image without /bin/bash.
const preferBash = `[ -x /bin/bash ] || exit 0; ` +
	`for name; do case $(getent passwd "$name") in *:/bin/sh) usermod -s /bin/bash "$name";; esac; done`

// shellCommands returns the runcmd entries that run preferBash for all users except root.
func shellCommands(users []api.CloudInitUser) [][]string {
	var names []string
	for _, u := range users {
		if u.Name != "root" {
			names = append(names, u.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return [][]string{append([]string{"/bin/sh", "-c", preferBash, "sh"}, names...)}
}

// permitDoas is a script that lets the accounts in its arguments become root on Alpine, which has doas in place of sudo. The
// "doas" key of cloud-init cannot do this: it rejects names with a hyphen, and older versions lack it.
const permitDoas = `[ -d /etc/doas.d ] || exit 0; umask 077; printf 'permit nopass "%s"\n' "$@" >/etc/doas.d/debvisor.conf`

// doasCommands returns the runcmd entries that run permitDoas for the users with sudo.
func doasCommands(users []api.CloudInitUser) [][]string {
	var names []string
	for _, u := range users {
		if u.Sudo {
			names = append(names, u.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return [][]string{append([]string{"/bin/sh", "-c", permitDoas, "sh"}, names...)}
}
