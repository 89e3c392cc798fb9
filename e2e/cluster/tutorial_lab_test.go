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
	lab.Require(t)
	u := newStockTutorial(t, lab.StartStockCluster, lab.PlainDebianImage(t))
	u.reader.unseen["debvisor backup test first"] = "guest agent answered"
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

// newStockTutorial serves image as debian-13. Only the containers get a configuration file, because they have no watchdog device.
func newStockTutorial(t *testing.T, start func(testing.TB, string) []*lab.StockHost, image string) *stockTutorial {
	deb := buildPackage(t, newVersion)
	u := &stockTutorial{}
	u.reader = newTutorialReader(t, u.step)
	for _, host := range start(t, packageRelations(t, deb)) {
		h := stockHost{host, t}
		u.hosts = append(u.hosts, h)
		h.until("true")
		h.put(deb, filepath.Base(deb))
		h.write("slack-url", strings.NewReader("http://"+stockServer+"/chat\n"))
		if !h.Emulated {
			h.must("mkdir /etc/debvisor")
			h.write("/etc/debvisor/agent.hcl", strings.NewReader(tutorialConfig(stockServer)+stockWatchdog))
		}
		h.must(`echo 'APT::Get::Assume-Yes "true";' >/etc/apt/apt.conf.d/answer; : >/etc/apt/sources.list`)
	}
	t.Cleanup(func() { showStockLogs(t, u.hosts) })
	listener, err := u.hosts[0].ListenBeside(stockServer)
	if err != nil {
		t.Fatal(err)
	}
	u.reader.serveImageAndChat(listener, image)
	return u
}

var nfsExport = regexp.MustCompile(`\w+\.example\.com:/(\S+ \S+) nfs4 hard`)

// step runs a line as it is written, except that a shared directory stands in for NFS.
func (u *stockTutorial) step(i int, line string) string {
	h := u.hosts[i]
	mount := "/nas/$1 none bind"
	if h.Emulated {
		mount = "$1 9p " + lab.SharedMountOptions
	}
	line = nfsExport.ReplaceAllString(line, mount)
	line = strings.NewReplacer(" nfs-common", "", "TOKEN@", "$(cat token)@").Replace(line)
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

func showStockLogs(t *testing.T, hosts []stockHost) {
	if !t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, h := range hosts {
		out, err := h.Run(ctx, "journalctl -n 40 -u 'debvisor*'; tail -n 40 /var/lib/debvisor/domains/*/console.log", nil)
		t.Logf("%s (%v):\n%s", h.Name, err, out)
	}
}
