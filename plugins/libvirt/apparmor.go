package libvirt

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
)

// libvirt confines each guest with an AppArmor profile named libvirt-UUID. The rules that debvisor ships
// (docs/deployment/apparmor) let a guest create sockets only in directories named after its own profile.
const (
	profilePrefix = "libvirt-"
	migrationRule = "/m-@{profile_name}/"
	monitorRule   = "/@{profile_name}.[0-9]*/" + monitorName
	dropInDir     = "abstractions/libvirt-qemu.d"
)

// linkSocketDir creates an empty private directory with the given name beside link, and points link to it.
// AppArmor judges the resolved path, while the length limit of a socket's path applies to the short link.
func linkSocketDir(link, name string) (dir string, err error) {
	dir = filepath.Join(filepath.Dir(link), name)
	if err := os.RemoveAll(link); err != nil {
		return dir, err
	}
	if err := os.RemoveAll(dir); err != nil {
		return dir, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return dir, err
	}
	return dir, os.Symlink(name, link)
}

// dropDynamicLabels removes the security labels that libvirt generated on another machine. This machine's libvirt
// generates its own, and would refuse a label of a model that it does not have.
func dropDynamicLabels(domain *element) {
	domain.Children = slices.DeleteFunc(domain.Children, func(e *element) bool {
		kind := e.attr("type")
		return e.XMLName.Local == "seclabel" && kind != nil && *kind == "dynamic"
	})
}

// apparmorRules returns the rules that apply to all guests on the machine whose files are below root.
// active is false when AppArmor confines no guests there.
func apparmorRules(root string) (rules string, active bool) {
	enabled, err := os.ReadFile(filepath.Join(root, "sys/module/apparmor/parameters/enabled"))
	if err != nil || !bytes.HasPrefix(enabled, []byte("Y")) {
		return "", false
	}
	dir := filepath.Join(root, "etc/apparmor.d")
	if _, err := os.Stat(filepath.Join(dir, "libvirt")); err != nil {
		return "", false
	}
	rules = readRules(dir, "abstractions/libvirt-qemu", "local/abstractions/libvirt-qemu", "libvirt/TEMPLATE.qemu")
	if strings.Contains(rules, dropInDir) { // Debian 12's libvirt does not include it
		rules += readRules(dir, dropInDir+"/*")
	}
	return rules, true
}

// readRules returns the text of the matching files without comments. A file that cannot be read has no rules.
func readRules(dir string, patterns ...string) string {
	var b strings.Builder
	for _, pattern := range patterns {
		files, _ := filepath.Glob(filepath.Join(dir, pattern)) // the patterns are constants
		for _, file := range files {
			raw, _ := os.ReadFile(file)
			for line := range strings.Lines(string(raw)) {
				if line = strings.TrimSpace(line); !strings.HasPrefix(line, "#") || strings.HasPrefix(line, "#include") {
					b.WriteString(line + "\n")
				}
			}
		}
	}
	return b.String()
}

// CheckAppArmor returns an error if AppArmor would keep a guest from migrating to this machine, whose guests
// have their files in stateDir. active reports whether AppArmor confines guests here at all.
func CheckAppArmor(stateDir string) (active bool, err error) {
	return checkAppArmor(hostRoot, stateDir)
}

func checkAppArmor(root, stateDir string) (active bool, err error) {
	rules, active := apparmorRules(root)
	// An administrator's own rule for the data directory counts too.
	own := strings.Contains(rules, stateDir+"/") || strings.Contains(rules, filepath.Dir(stateDir)+"/*")
	if !active || own || strings.Contains(rules, migrationRule) {
		return active, nil
	}
	next := "install the debvisor package, or copy docs/deployment/apparmor to /etc/apparmor.d/" + dropInDir + "/debvisor"
	if !strings.Contains(rules, dropInDir) {
		next += ", and add the line 'include if exists <" + dropInDir + ">' to /etc/apparmor.d/local/abstractions/libvirt-qemu"
	}
	return true, api.Errorf(api.CodeConflict, "AppArmor does not allow QEMU to create its sockets for live migration").Do("%s", next)
}

// admitSockets refuses a migration to this machine that AppArmor would deny.
func (h *Hypervisor) admitSockets(ctx context.Context, c *conn) error {
	_, denied := CheckAppArmor(h.config.StateDir)
	if denied == nil {
		return nil
	}
	return c.call(ctx, func(l *libvirt.Libvirt) error {
		capabilities, err := l.ConnectGetCapabilities()
		if err == nil && strings.Contains(capabilities, "<model>apparmor</model>") { // qemu.conf can switch it off
			return denied
		}
		return err
	})
}

// confined is why AppArmor would keep QEMU from making its monitor in dir.
func confined(root, dir string) string {
	if rules, active := apparmorRules(root); !active || strings.Contains(rules, monitorRule) || strings.Contains(rules, dir+"/") {
		return ""
	}
	return fmt.Sprintf("AppArmor prevents QEMU from creating a monitor for the supervisor; install the debvisor package, or add "+
		"this line to /etc/apparmor.d/local/abstractions/libvirt-qemu: owner %s%s rw,", dir, monitorRule)
}
