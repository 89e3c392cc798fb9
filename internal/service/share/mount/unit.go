package mount

import (
	"errors"
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

const (
	unitDir        = "etc/systemd/system"
	credentialsDir = "/etc/debvisor/shares"
)

// With nofail, a host boots without the server. Before= restores the order that nofail drops: the agent starts after
// remote-fs.target, so guests start after the mount, and shut down before the unmount. The timeout bounds that wait.
const unitFormat = `%s
[Unit]
Description=Share of debvisor %s %s
Before=remote-fs.target
StartLimitIntervalSec=0

[Mount]
What=%s
Where=%s
Type=%s
Options=%s
TimeoutSec=30

[Install]
WantedBy=remote-fs.target
`

// unitName is systemd-escape --path for the characters that a mount point may have.
func unitName(point string) string {
	return strings.NewReplacer("-", `\x2d`, "/", "-").Replace(strings.TrimPrefix(point, "/")) + ".mount"
}

func (s Spec) unit(header string) string {
	options := s.allOptions()
	if !s.smb() {
		options += ",retry=0" // report the server's answer instead of a timeout
	}
	what := strings.ReplaceAll(s.Source, "%", "%%") // systemd expands specifiers
	return fmt.Sprintf(unitFormat, header, s.Kind, s.Name, what, s.Point, s.fileSystem(), options)
}

// sourceOf is the share that a unit mounts.
func sourceOf(unit string) string { return strings.ReplaceAll(setting(unit, "What"), "%%", "%") }

// setting reads a value from the text of a unit.
func setting(unit, key string) string {
	_, rest, _ := strings.Cut(unit, "\n"+key+"=")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

func (s Spec) allOptions() string {
	options := "_netdev,nofail,nosuid,nodev,noexec,"
	switch {
	case s.smb():
		options += "file_mode=0600,dir_mode=0700,credentials=" + credentialsFile(s.Point)
	case strings.Contains(s.Options, "vers="):
		options += "hard"
	default:
		options += "hard,vers=4" // the highest minor version, without a fallback to NFS 3
	}
	return strings.TrimSuffix(options+","+s.Options, ",")
}

func credentialsFile(point string) string {
	return credentialsDir + "/" + strings.ReplaceAll(strings.TrimPrefix(point, "/"), "/", "+")
}

// credentialsText converts [DOMAIN\]USER:PASSWORD to the file of mount.cifs(8).
func credentialsText(secret []byte) (string, error) {
	line := strings.TrimRight(strings.TrimPrefix(string(secret), "\ufeff"), "\r\n")
	user, password, found := strings.Cut(line, ":")
	if !found || user == "" || strings.ContainsAny(line, "\r\n\x00") || strings.Contains(user, ",") {
		return "", errors.New(`its credential is not one line with USER:PASSWORD or DOMAIN\USER:PASSWORD`)
	}
	if domain, name, qualified := strings.Cut(user, `\`); qualified {
		user = name + "\ndomain=" + domain
	}
	return "username=" + user + "\npassword=" + password + "\n", nil
}

// Steps are the commands for a root shell that mount the share by hand. Each may only run if the one before has succeeded.
func (s Spec) Steps() []string {
	steps := []string{"apt install " + strings.Join(s.Packages(), " "), "P=" + s.Point,
		"mkdir -p $P", "rmdir $P", "mkdir $P", "chattr +i $P"}
	options := s.allOptions() + ",bg,nosharecache" // otherwise the kernel may list it under the server name of another mount
	if s.smb() {
		options = s.allOptions()
		steps = append(steps, "read -rp 'User: ' U", "IFS= read -rsp 'Password: ' W",
			`printf 'username=%s\npassword=%s\n' "$U" "$W" | install -D -m 0600 /dev/stdin `+credentialsFile(s.Point))
	}
	line := strings.Join([]string{strings.ReplaceAll(s.Source, " ", `\040`), s.Point, s.fileSystem(), options}, " ")
	return append(steps, `printf '\n%s\n' `+cmdline.Quote(line+" 0 0")+" >>/etc/fstab", "mount $P")
}
