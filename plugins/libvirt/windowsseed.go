package libvirt

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// Cloudbase-Init reads the same CD-ROM as cloud-init, but its cloud-config has other keys, and its parts are run one by one instead of
// being merged. The host name is only in meta-data: a part that changed it would reboot the guest, and the later parts would be lost.

const administrators = "Administrators"

type windowsConfig struct {
	Users      []windowsUser `yaml:"users,omitempty"`
	WriteFiles []seedWrite   `yaml:"write_files,omitempty"`
	RunCmd     []string      `yaml:"runcmd,omitempty"` // the lines of one batch file
}

type windowsUser struct {
	Name     string   `yaml:"name"`
	Password string   `yaml:"passwd,omitempty"` // without one, the account gets a random password
	Groups   []string `yaml:"groups,omitempty"`
	SSHKeys  []string `yaml:"ssh_authorized_keys,omitempty"`
}

func buildWindowsSeed(seed *api.CloudInit, instanceID, vm string) ([]byte, error) {
	files, err := commonSeedFiles(seed, instanceID, vm)
	if err != nil {
		return nil, err
	}
	text, err := windowsUserData(seed)
	if err != nil {
		return nil, err
	}
	files = append(files, seedDocument{"user-data", text})
	if seed.Unattend != "" {
		files = append(files, seedDocument{"Autounattend.xml", []byte(seed.Unattend)})
	}
	return buildISO(seedVolume, files)
}

// windowsUserData puts the user's own data last, so that a script finds the accounts and files.
func windowsUserData(seed *api.CloudInit) ([]byte, error) {
	config := windowsConfig{WriteFiles: seedWrites(seed), RunCmd: batchLines(seed.Commands)}
	for _, u := range seed.Users {
		groups := u.Groups
		if u.Sudo && !slices.Contains(groups, administrators) {
			groups = slices.Concat([]string{administrators}, groups)
		}
		config.Users = append(config.Users, windowsUser{Name: u.Name, Password: u.Password, Groups: groups, SSHKeys: u.SSHKeys})
	}
	generates := len(config.Users)+len(config.WriteFiles)+len(config.RunCmd) > 0
	if seed.UserDataType != "" || !generates && api.UserDataFormat(seed.UserData) != api.UserDataWindows {
		return []byte(seed.UserData), nil
	}
	generated, err := cloudConfig(config)
	if err != nil || seed.UserData == "" {
		return generated, err
	}
	sum := sha256.Sum256([]byte(seed.UserData))
	boundary := fmt.Sprintf("debvisor-%x", sum[:16]) // which the user's text cannot contain
	out := fmt.Appendf(nil, "Content-Type: multipart/mixed; boundary=%q\nMIME-Version: 1.0\n\n--%s\n", boundary, boundary)
	if generates {
		out = appendPart(out, "Content-Type: text/cloud-config", generated)
		out = fmt.Appendf(out, "\n--%s\n", boundary)
	}
	out = appendWindowsPart(out, seed.UserData)
	return fmt.Appendf(out, "\n--%s--\n", boundary), nil
}

// appendWindowsPart names the type of the text. The name of a script selects its interpreter; without an extension, its first line does.
func appendWindowsPart(out []byte, text string) []byte {
	const script = "Content-Type: text/x-shellscript\nContent-Disposition: attachment; filename=user-data"
	format := api.UserDataFormat(text)
	switch {
	case format == api.UserDataMIME:
		return append(out, text...) // it brings its own headers
	case format == api.UserDataCloudConfig:
		return appendPart(out, "Content-Type: text/cloud-config", []byte(text))
	case strings.HasPrefix(text, "#ps1") && !strings.HasPrefix(text, "#ps1_x86"):
		// Without a byte order mark, Windows PowerShell reads a script in the system's code page.
		return appendPart(out, script+".ps1", []byte(api.ByteOrderMark+text))
	case strings.HasPrefix(text, "rem"):
		text = strings.ReplaceAll(api.UnixLines(text), "\n", "\r\n") // cmd can miss labels otherwise
	}
	return appendPart(out, script, []byte(text))
}

// batchLines omits commands with a line break, which cmd cannot quote. The plan warns of them.
func batchLines(commands [][]string) (lines []string) {
	for _, command := range commands {
		if strings.ContainsAny(strings.Join(command, ""), "\r\n") {
			continue
		}
		var words []string
		for _, word := range command {
			words = append(words, batchWord(word))
		}
		lines = append(lines, strings.Join(words, " "))
	}
	if len(lines) == 0 {
		return nil
	}
	return slices.Insert(lines, 0, "chcp 65001 >nul") // the file is UTF-8
}

var (
	plainBatchWord = lazy.Regexp(`^[\pL\pN_./:\\=,+@*?-]+$`)
	beforeQuote    = lazy.Regexp(`(\\*)("|$)`)
	batchOperator  = lazy.Regexp(`["^&|<>()]`)
)

// batchWord quotes an argument for the C runtime, which doubles the backslashes before a quote, and then for cmd.
func batchWord(word string) string {
	if plainBatchWord().MatchString(word) {
		return word
	}
	escaped := beforeQuote().ReplaceAllString(word, "$1$1$2")
	quoted := `"` + strings.ReplaceAll(escaped, `"`, `\"`) + `"`
	if strings.Contains(word, `"`) { // cmd would take it for the closing quote
		quoted = batchOperator().ReplaceAllString(quoted, "^$0")
	}
	return strings.ReplaceAll(quoted, "%", "%%")
}

// ejectWindowsSeed removes a seed at once, because every user of the guest can read its passwords.
func (u *update) ejectWindowsSeed(ctx context.Context) error {
	if !u.spec.Windows || u.spec.Seed != nil || len(u.spec.OVFProperties) > 0 {
		return nil
	}
	for _, x := range u.f.xml.Devices.Disks {
		if x.Target.Dev != seedDev || x.path() == "" {
			continue
		}
		if err := u.putDisc(ctx, x, diskXML{Type: "file"}, "cloud-init"); err != nil {
			return err
		}
	}
	return writeSeed(u.spec, u.machine)
}
