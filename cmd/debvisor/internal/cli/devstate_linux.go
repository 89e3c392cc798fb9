package cli

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
	"github.com/debvisor/debvisor/internal/lib/filelock"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

const (
	devPort          = "7443"
	devSparePort     = "17443" // for a host whose own agent listens on all addresses
	devNetworkTries  = 32
	devSimulatedBoot = "1s"
)

// devState is what a development cluster keeps for the next run.
type devState struct {
	Network    string   `json:"network"`       // the first three bytes of the nodes' addresses: "127.83.12"
	Port       string   `json:"port,omitzero"` // empty: devPort
	Nodes      int      `json:"nodes"`
	Hypervisor string   `json:"hypervisor"`
	Sockets    []string `json:"sockets,omitzero"`
	Overlays   []string `json:"overlay_addresses,omitzero"`
	DNSPort    string   `json:"dns_port,omitzero"` // empty: the nodes do not serve DNS
	XenNodes   []string `json:"xen_nodes,omitzero"`
}

// openDev takes the directory and decides what runs there.
func openDev(a *app, o devOptions) (*dev, error) {
	dir, err := filepath.Abs(o.dir)
	if err != nil {
		return nil, fmt.Errorf("directory %s: %w", o.dir, err)
	}
	program, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	if err := makeDir(dir); err != nil {
		return nil, err
	}
	d := &dev{a: a, options: o, dir: dir, program: program, died: make(chan *devNode, devNodesMax)}
	if err := d.take(); err != nil {
		return nil, err
	}
	if err := d.prepare(); err != nil {
		d.close()
		return nil, err
	}
	return d, nil
}

// makeDir makes a directory that QEMU, as another user, may pass through.
func makeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o711); err != nil { // #nosec G301 -- QEMU, as another user, passes through
		return fmt.Errorf("create directory: %w", err)
	}
	return nil
}

func (d *dev) file(name string) string { return filepath.Join(d.dir, name) }

// take locks the directory for as long as this process runs.
func (d *dev) take() error {
	f, err := os.OpenFile(d.file("lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("open lock: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close()
		return api.Errorf(api.CodeConflict, "another debvisor dev is running in %s", d.dir).Do("stop it, or choose another --dir")
	}
	d.lock = f
	return nil
}

func (d *dev) close() { _ = filelock.Release(d.lock) }

// prepare reads or makes the state, and the files of the nodes.
func (d *dev) prepare() error {
	if err := os.Remove(d.file("env")); err != nil && !absent(err) {
		return fmt.Errorf("remove the old env: %w", err)
	}
	if err := d.loadState(); err != nil {
		return err
	}
	for i := range d.state.Nodes {
		name := fmt.Sprintf("node%d", i+1)
		address := net.JoinHostPort(fmt.Sprintf("%s.%d", d.state.Network, i+1), cmp.Or(d.state.Port, devPort))
		n := &devNode{name: name, dir: d.file(name), address: address}
		if len(d.state.Sockets) > 0 {
			n.socket = d.state.Sockets[i%len(d.state.Sockets)]
		}
		if i < len(d.state.Overlays) {
			n.overlay = d.state.Overlays[i]
		}
		d.nodes = append(d.nodes, n)
		if err := d.writeConfig(n); err != nil {
			return err
		}
	}
	return nil
}

func (d *dev) loadState() error {
	name := d.file("dev.json")
	raw, err := os.ReadFile(name)
	switch {
	case absent(err):
		if d.state.Network, err = freeNetwork(d.options.nodes, devPort); err != nil {
			d.state.Port = devSparePort
			d.state.Network, err = freeNetwork(d.options.nodes, devSparePort)
		}
		if err != nil {
			return err
		}
	case err != nil:
		return fmt.Errorf("read state: %w", err)
	default:
		if err := json.Unmarshal(raw, &d.state); err != nil {
			return api.Errorf(api.CodeUnavailable, "%s is damaged: %v", name, err).Do("remove %s and start again", d.dir)
		}
	}
	if d.state.Nodes > d.options.nodes {
		d.a.notef("this cluster has %d nodes; starting all of them", d.state.Nodes)
	}
	existing := d.state.Nodes
	d.state.Nodes = max(d.state.Nodes, d.options.nodes)
	if err := d.chooseHypervisor(); err != nil {
		return err
	}
	if err := d.chooseXenNodes(existing); err != nil {
		return err
	}
	if err := d.chooseDNSPort(); err != nil {
		return err
	}
	text, err := json.MarshalIndent(d.state, "", "  ")
	if err != nil {
		return fmt.Errorf("encode state: %w", err)
	}
	return writeSecret(name, string(text))
}

// chooseHypervisor settles what "auto" means and keeps it: guests of one
// hypervisor are unknown to the other.
func (d *dev) chooseHypervisor() error {
	wanted, sockets := d.options.hypervisor, d.options.sockets
	if !slices.Contains([]string{node.HypervisorAuto, node.HypervisorLibvirt, node.HypervisorSim}, wanted) {
		return api.Invalid("hypervisor", "invalid value %q", wanted).Allow("auto, libvirt, sim")
	}
	if len(sockets) > 1 && len(sockets) != d.state.Nodes {
		return api.Invalid("libvirt-socket", "is given %d times", len(sockets)).Allow("one for all nodes, or %d: one per node", d.state.Nodes)
	}
	if d.state.Hypervisor != "" && wanted != node.HypervisorAuto && wanted != d.state.Hypervisor {
		return api.Errorf(api.CodeConflict, "this cluster uses the %s hypervisor", d.state.Hypervisor).Do("choose another --dir for %s", wanted)
	}
	if d.state.Hypervisor == "" {
		d.state.Hypervisor = wanted
		if wanted == node.HypervisorAuto {
			d.state.Hypervisor = node.HypervisorSim
			if node.LibvirtAnswers(cmp.Or(first(sockets), libvirt.DefaultSocket)) {
				d.state.Hypervisor = node.HypervisorLibvirt
			}
			d.a.notef("hypervisor: %s", d.state.Hypervisor)
		}
	}
	if d.state.Hypervisor == node.HypervisorLibvirt && len(sockets) > 0 {
		d.state.Sockets = sockets
	}
	for _, s := range d.state.Sockets {
		if !node.LibvirtAnswers(s) {
			return api.Errorf(api.CodeUnavailable, "libvirtd is not reachable at %s", s).Do("start it, or specify its socket with --libvirt-socket")
		}
	}
	return d.keepOverlayAddresses()
}

// chooseXenNodes applies --xen-nodes to the new nodes. The existing ones keep their hypervisor.
func (d *dev) chooseXenNodes(existing int) error {
	wanted := d.options.xenNodes
	if wanted < 0 || wanted > d.state.Nodes {
		return api.Invalid("xen-nodes", "is %d", wanted).Allow("0 to %d", d.state.Nodes)
	}
	if wanted > 0 && d.state.Hypervisor != node.HypervisorSim {
		return api.Invalid("xen-nodes", "requires --hypervisor sim")
	}
	for i := max(existing, d.state.Nodes-wanted); i < d.state.Nodes; i++ {
		d.state.XenNodes = append(d.state.XenNodes, fmt.Sprintf("node%d", i+1))
	}
	return nil
}

func (d *dev) keepOverlayAddresses() error {
	addresses := d.options.overlays
	if len(addresses) == 0 {
		return nil
	}
	if len(addresses) != d.state.Nodes {
		return api.Invalid("overlay-address", "is given %d times", len(addresses)).Allow("%d: one per node", d.state.Nodes)
	}
	for _, address := range addresses {
		if err := node.CheckOverlayAddress("overlay-address", address); err != nil {
			return err
		}
	}
	d.state.Overlays = addresses
	return nil
}

func first(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[0]
}

// freeNetwork chooses addresses that no other program listens on. They are
// random, so that several clusters on one machine do not meet.
func freeNetwork(nodes int, port string) (string, error) {
	for range devNetworkTries {
		var b [2]byte
		_, _ = rand.Read(b[:]) // never fails
		network := fmt.Sprintf("127.%d.%d", 16+int(b[0])%224, b[1])
		if networkFree(network, port, nodes) {
			return network, nil
		}
	}
	return "", api.Errorf(api.CodeUnavailable, "no free loopback addresses were found in %d attempts", devNetworkTries).
		Do("list the listening sockets with: ss -tln")
}

func networkFree(network, port string, nodes int) bool {
	for i := range nodes {
		l, err := net.Listen("tcp4", net.JoinHostPort(network+"."+strconv.Itoa(i+1), port))
		if err != nil {
			return false
		}
		_ = l.Close()
	}
	return true
}

// writeConfig writes the configuration file of a node.
func (d *dev) writeConfig(n *devNode) error {
	if err := makeDir(n.dataDir()); err != nil {
		return err
	}
	var b strings.Builder
	fmt.Fprintf(&b, "# Written by debvisor dev.\ndata_dir   = %s\nlisten     = %q\nadvertise  = %q\nhypervisor = %q\nlog_level  = %q\n",
		hclString(n.dataDir()), n.address, n.address, d.state.Hypervisor, d.options.logLevel)
	fmt.Fprintf(&b, "plugin_dir = %s\n", hclString(d.file("plugins")))
	if d.options.hostCommands {
		fmt.Fprintf(&b, "host_commands = true\nhost_root = %s\n", hclString(filepath.Join(n.dir, "root")))
	}
	if d.state.DNSPort != "" {
		fmt.Fprintf(&b, "dns_listen = %q\ndns_notify_allow = [\"127.0.0.0/8\", \"::1\"]\n", d.dnsAddress(n))
	}
	if slices.Contains(d.state.XenNodes, n.name) {
		fmt.Fprintf(&b, "accel = %q\n", api.HypervisorXen)
	}
	if n.overlay != "" {
		fmt.Fprintf(&b, "overlay_address = %s\n", hclString(n.overlay))
	}
	if n.socket != "" {
		fmt.Fprintf(&b, "libvirt_socket = %s\n", hclString(n.socket))
	}
	if d.state.Hypervisor == node.HypervisorSim {
		fmt.Fprintf(&b, "sim {\n  boot_time = %q\n  san_dir   = %s\n}\n", devSimulatedBoot, hclString(filepath.Join(n.dir, "..", "san")))
	} else {
		fmt.Fprintf(&b, "share = %d\n", d.state.Nodes)
	}
	return writeSecret(n.configFile(), b.String())
}

// hclString quotes s for HCL, where "${" would begin a template.
func hclString(s string) string {
	return strings.ReplaceAll(strings.ReplaceAll(strconv.Quote(s), "${", "$${"), "%{", "%%{")
}

// alive reports whether a process exists.
func alive(pid int) bool {
	err := syscall.Kill(pid, 0)
	return err == nil || errors.Is(err, syscall.EPERM)
}
