package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	guestIOGoal = 1.0

	// These addresses exist only in the network namespace of node1.
	ioHost, ioVM, ioTwin = "198.51.100.1", "198.51.100.2", "198.51.100.3"

	ioSpec = `network "lan" {
  driver = "bridge"
  bridge = "br-bench"
}
vm "moved" {
  cpus   = 2
  memory = "512MiB"
  placement {
    node = "node1"
  }
  disk "data" {
    size = "512MiB"
  }
  nic {
    network = "lan"
  }
  boot {
    kernel = "kernel"
    initrd = "initrd"
    args   = "` + lab.KernelArgs + " ip=" + ioVM + `/24"
  }
}
`
	fillDisk = `ln -s /dev/[sv]da /tmp/disk
fio --name=fill --filename=/tmp/disk --direct=1 --rw=write --bs=1M --end_fsync=1`
)

// proxmoxDevices gives the twin the disk and NIC of a new Linux VM in Proxmox VE 9.2: see OSDefaults.js and HDEdit.js in
// pve-manager, and Drive.pm and QemuServer.pm in qemu-server.
func proxmoxDevices() [][2]string {
	return [][2]string{
		{`</vcpu>(\s*<iothreads>\d+</iothreads>)?`, `</vcpu><iothreads>1</iothreads>`},
		{`(?s)<disk type='file' device='disk'>.*?<source (file='[^']*').*?</disk>`, `<disk type='file' device='disk'>
  <driver name='qemu' type='qcow2' cache='none' io='io_uring' detect_zeroes='on'/>
  <source $1/><target dev='sdz' bus='scsi'/><address type='drive' controller='1'/>
</disk>
<controller type='scsi' index='1' model='virtio-scsi'><driver iothread='1'/></controller>`},
		{`(?s)<interface .*</interface>`, `<interface type='bridge'>
  <source bridge='br-bench'/><model type='virtio'/><driver rx_queue_size='1024' tx_queue_size='256'/>
</interface>`},
		{"ip=" + ioVM, "ip=" + ioTwin},
	}
}

// ioLoad is a command that prints JSON. It runs in a directory where the file "disk" may be overwritten.
type ioLoad struct{ name, unit, command string }

func ioLoads() []ioLoad {
	const (
		fio = "fio --name=load --filename=disk --direct=1 --ioengine=libaio --bs=4k --time_based --runtime=1 --output-format=json"
		tcp = "iperf3 --json --time 2 --parallel 4 --client " + ioHost
	)
	return []ioLoad{
		{"4 KiB reads at depth 1", "IOPS", fio + " --rw=randread --iodepth=1"},
		{"4 KiB reads at depth 32", "IOPS", fio + " --rw=randread --iodepth=32"},
		{"4 KiB writes at depth 1", "IOPS", fio + " --rw=randwrite --iodepth=1"},
		{"4 KiB writes at depth 32", "IOPS", fio + " --rw=randwrite --iodepth=32"},
		{"TCP from the guest", "Mbit/s", tcp},
		{"TCP to the guest", "Mbit/s", tcp + " --reverse"},
	}
}

// guestIO runs fio and iperf3 in a VM, in its twin with Proxmox VE's devices, and on the host.
func guestIO(ctx context.Context, b *bench) error {
	return b.withMovers(ctx, func(m *movers) error {
		if err := m.bootWithTools(ctx); err != nil {
			return err
		}
		if err := m.lab.Nodes()[0].IP(ctx, "address", "add", ioHost+"/24", "dev", "br-bench"); err != nil {
			return err
		}
		server := m.onHost(ctx, "iperf3 --server --bind "+ioHost)
		if err := server.Start(); err != nil {
			return err
		}
		defer func() {
			_ = server.Process.Kill()
			_ = server.Wait()
		}()
		if out, err := m.onHost(ctx, "fio --name=fill --filename=disk --size=512M --direct=1 --rw=write --bs=1M").CombinedOutput(); err != nil {
			return fmt.Errorf("fio: %w: %s", err, out)
		}
		if err := m.inBoth(ctx, fillDisk); err != nil {
			return err
		}
		for _, load := range ioLoads() {
			if err := m.compareIO(ctx, load); err != nil {
				return fmt.Errorf("%s: %w", load.name, err)
			}
		}
		return nil
	})
}

// onHost prepares a command in the network namespace of node1.
func (m *movers) onHost(ctx context.Context, command string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", "--net="+m.lab.Nodes()[0].NetNS(), "sh", "-c", "exec "+command)
	cmd.Dir = m.bench.dir
	return cmd
}

// bootWithTools boots the VM and its twin with fio, iperf3 and an empty local disk.
func (m *movers) bootWithTools(ctx context.Context) error {
	guest, err := lab.ToolGuest(ctx, "fio", "iperf3")
	if err != nil {
		return err
	}
	spec, empty := filepath.Join(m.bench.dir, "io.hcl"), filepath.Join(m.bench.dir, "empty.qcow2")
	if err := os.WriteFile(spec, []byte(ioSpec), 0o600); err != nil {
		return err
	}
	for _, args := range [][]string{
		{"image", "create", "kernel", "--file", guest.Kernel, "--format", "raw"},
		{"image", "create", "initrd", "--file", guest.Initrd, "--format", "raw"},
		{"apply", "--file", spec},
	} {
		if err := m.debvisor(ctx, args...); err != nil {
			return err
		}
	}
	if err := m.awaitVM(ctx); err != nil {
		return err
	}
	if _, err := runAll(ctx, nil, []string{"qemu-img", "create", "-f", "qcow2", empty, "512M"}); err != nil {
		return err
	}
	return m.makeTwin(ctx, empty, proxmoxDevices()...)
}

func (m *movers) compareIO(ctx context.Context, load ioLoad) error {
	rates, err := m.bench.rotate(
		func() (float64, error) { return ioRate(m.shell(ctx, 0, m.vm, "cd /tmp; "+load.command)) },
		func() (float64, error) { return ioRate(m.shell(ctx, 0, m.twin, "cd /tmp; "+load.command)) },
		func() (float64, error) { return ioRate(m.onHost(ctx, load.command).Output()) })
	if err != nil {
		return err
	}
	ratio, text := pairedRatio(rates[0], rates[1], load.unit)
	m.bench.add(load.name+", to Proxmox VE's devices", text, fmt.Sprintf("at least %.1f", guestIOGoal), ratio >= guestIOGoal)
	_, text = pairedRatio(rates[0], rates[2], load.unit)
	m.bench.add(load.name+", to the host", text, "", true)
	return nil
}

// ioRate reads the IOPS from the output of fio, or the Mbit/s from that of iperf3.
func ioRate(out []byte, failed error) (float64, error) {
	var report struct {
		Jobs []struct{ Read, Write struct{ IOPS float64 } }
		End  struct {
			Received struct {
				Rate float64 `json:"bits_per_second"`
			} `json:"sum_received"`
		}
	}
	if err := errors.Join(failed, json.Unmarshal(out, &report)); err != nil {
		return 0, fmt.Errorf("%w: %s", err, out)
	}
	rate := report.End.Received.Rate / 1e6
	for _, job := range report.Jobs {
		rate += job.Read.IOPS + job.Write.IOPS
	}
	if rate == 0 {
		return 0, fmt.Errorf("no rate in the output: %s", out)
	}
	return rate, nil
}
