//go:build lab

package cluster_test

import (
	"context"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/lab"
)

const stockServer = "10.0.0.254:8080" // the image mirror and the chat

// stockTutorial runs the tutorial on Debian hosts.
type stockTutorial struct {
	reader *tutorialReader
	hosts  []stockHost
}

func TestTheTutorialWorksOnStockHosts(t *testing.T) {
	u := newStockTutorial(t)
	first := u.hosts[0]
	u.reader.followUntil("Repeat `debvisor vm guest info web` until the guest agent answers")
	first.until("sleep 5; debvisor vm guest info web")
	first.must(guestShell("web", "sudo cloud-init status --wait --long"))
	u.reader.followUntil(tutorialPowerCut)
	if status := first.must("debvisor backup status"); strings.Contains(status, "unconfirmed") {
		t.Errorf("the restore test does not prove a boot:\n%s", status)
	}
	u.reader.awaitMessage("(?i)test")
	u.hosts[2].must(qemuPID)
	first.must(guestShell("web", "echo written on node3 >note && sync"))

	u.powerThirdHost("off")
	u.reader.followFailover()
	hasText(t, first.until(guestShell("web", "cat note")), "written on node3")
	hasText(t, first.must(guestShell("web", "resolvectl domain")), "vm.internal") // also after its second boot
	u.powerThirdHost("on")
	u.reader.awaitRecovery()
	u.hosts[2].until("! " + qemuPID)

	first.must("debvisor vm create db --image debian-13 --node node3 --user admin --ssh-key .ssh/id_ed25519.pub")
	hasText(t, first.until(guestShell("db", "echo $(whoami)@$(hostname) is $(sudo whoami)")), "admin@db is root")
	hasText(t, first.until(guestShell("db", "getent hosts web")), "web.vm.internal")
}

func guestShell(vm, script string) string {
	return "debvisor vm ssh " + vm + " --option StrictHostKeyChecking=accept-new -- '" + script + "'"
}

func newStockTutorial(t *testing.T) *stockTutorial {
	lab.Require(t)
	deb := buildPackage(t, newVersion)
	image := lab.PlainDebianImage(t)
	u := &stockTutorial{}
	u.reader = newTutorialReader(t, u.step)
	u.reader.unseen["debvisor backup test first"] = "guest agent answered"
	for _, host := range lab.StartStockCluster(t, packageRelations(t, deb)) {
		h := stockHost{host, t}
		u.hosts = append(u.hosts, h)
		h.until("mkdir -p /etc/debvisor /nas/vms /nas/backups")
		h.put(deb, filepath.Base(deb))
		h.write("slack-url", strings.NewReader("http://"+stockServer+"/chat\n"))
		h.write("/etc/debvisor/agent.hcl", strings.NewReader(tutorialConfig(stockServer)))
		h.must(`echo 'APT::Get::Assume-Yes "true";' >/etc/apt/apt.conf.d/answer; : >/etc/apt/sources.list`)
	}
	t.Cleanup(u.showLogs)
	listener, err := u.hosts[0].ListenBeside(stockServer)
	if err != nil {
		t.Fatal(err)
	}
	u.reader.serveImageAndChat(listener, image)
	return u
}

var nfsExport = regexp.MustCompile(`\w+\.example\.com:(\S+ \S+) nfs4 hard`)

// step runs a line as it is written, except that a container has neither NFS nor a watchdog device.
func (u *stockTutorial) step(i int, line string) string {
	h := u.hosts[i]
	line = nfsExport.ReplaceAllString(line, "/nas$1 none bind")
	line = strings.NewReplacer(" nfs-common", "", "TOKEN@", "$(cat token)@",
		`device = "/dev/watchdog0"`, "\nsimulated = \"10s\"\nends = \"/sys/fs/cgroup/system.slice\"\n").Replace(line)
	switch {
	case strings.HasPrefix(line, "export "):
		h.write("session", strings.NewReader(line))
	case strings.HasPrefix(line, "debvisor join "):
		h.write("token", strings.NewReader(u.reader.token)) // scripts are logged
	case strings.HasPrefix(line, "debvisor vm migrate ") && strings.Contains(h.must("debvisor vm list"), "node3"):
		return ""
	}
	return h.must(line)
}

func (u *stockTutorial) powerThirdHost(state string) {
	if err := u.hosts[2].SetPower(state); err != nil {
		u.reader.t.Fatal(err)
	}
}

func (u *stockTutorial) showLogs() {
	if !u.reader.t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, h := range u.hosts {
		out, err := h.Run(ctx, "journalctl -n 40 -u 'debvisor*'; tail -n 40 /var/lib/debvisor/domains/*/console.log", nil)
		h.t.Logf("%s (%v):\n%s", h.Name, err, out)
	}
}
