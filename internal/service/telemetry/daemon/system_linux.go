package daemon

import (
	"context"
	"io/fs"
	"net"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

var (
	// Devices that belong to VMs, or have no hardware behind them.
	virtualDisk = lazy.Regexp(`^(loop|ram|zram|dm-|nbd|rbd|zd)\d`)
	guestNIC    = lazy.Regexp(`^(lo|dvE?[0-9a-f]{12}|vnet\d+|vif\d+\.\d+(-emu)?)$`)
)

// readSystem describes the host. root is its root file system. What cannot be read is omitted.
func readSystem(root fs.FS, nics []net.Interface) *api.NodeSystem {
	read := func(name string) string {
		raw, _ := fs.ReadFile(root, name)
		return string(raw)
	}
	text := func(name string) string { return api.CleanText(strings.TrimSpace(read(name)), api.LabelValueLengthMax) }
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(text(name), 10, 64)
		return max(n, 0) // a link that is down has the speed -1
	}
	field := func(name, key string) string {
		m := regexp.MustCompile(`(?m)^` + key + `[\t :="]+([^"\n]*)`).FindStringSubmatch(read(name))
		return api.CleanText(append(m, "", "")[1], api.LabelValueLengthMax)
	}
	s := &api.NodeSystem{OS: field("etc/os-release", "PRETTY_NAME"), Kernel: text("proc/sys/kernel/osrelease"),
		CPUModel: field("proc/cpuinfo", "model name")}
	if seconds, err := strconv.ParseInt(field("proc/stat", "btime"), 10, 64); err == nil {
		s.BootedAt = time.Unix(seconds, 0).UTC()
	}
	for word := range strings.FieldsSeq(text("proc/loadavg")) {
		if load, err := strconv.ParseFloat(word, 64); err == nil && len(s.Load) < 3 {
			s.Load = append(s.Load, load)
		}
	}
	disks, _ := fs.ReadDir(root, "sys/block")
	for _, d := range disks {
		dir := "sys/block/" + d.Name()
		if sectors := number(dir + "/size"); sectors > 0 && !virtualDisk().MatchString(d.Name()) && len(s.Disks) < api.SystemDevicesMax {
			s.Disks = append(s.Disks, api.SystemDisk{Name: d.Name(), Model: text(dir + "/device/model"), SizeBytes: sectors * 512,
				Rotational: number(dir+"/queue/rotational") == 1})
		}
	}
	for _, nic := range nics {
		if guestNIC().MatchString(nic.Name) || len(s.NICs) == api.SystemDevicesMax {
			continue
		}
		dir := "sys/class/net/" + nic.Name
		one := api.SystemNIC{Name: nic.Name, MAC: nic.HardwareAddr.String(), Up: nic.Flags&net.FlagRunning != 0, MTU: nic.MTU,
			SpeedMbps: int(number(dir + "/speed"))}
		if master, err := fs.ReadLink(root, dir+"/master"); err == nil {
			one.Master = path.Base(master)
		}
		addresses, _ := nic.Addrs()
		for _, a := range addresses[:min(len(addresses), api.AddressesMax)] {
			one.Addresses = append(one.Addresses, a.String())
		}
		s.NICs = append(s.NICs, one)
	}
	return s
}

func (d *service) system() *api.NodeSystem {
	nics, _ := net.Interfaces()
	s := readSystem(os.DirFS("/"), nics)
	s.Node = d.node.Name
	return s
}

// System implements httpd.Telemetry.
func (d *service) System(ctx context.Context, node string) (*api.NodeSystem, error) {
	answer, err := d.askTelemetry(ctx, node, telemetryRequest{System: true})
	if err == nil && answer.System == nil {
		err = api.Errorf(api.CodeUnavailable, "runs a release that does not describe its host").On(api.KindNode, node)
	}
	return answer.System, err
}

// Log implements httpd.Telemetry.
func (d *service) Log(ctx context.Context, node string, lines int) ([]string, error) {
	answer, err := d.askTelemetry(ctx, node, telemetryRequest{LogLines: lines})
	return answer.Log, err
}
