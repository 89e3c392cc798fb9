package daemon

import (
	"io/fs"
	"net"
	"reflect"
	"testing"
	"testing/fstest"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestReadSystemOmitsTheDevicesOfVMs(t *testing.T) {
	root := fstest.MapFS{"sys/class/net/eno1/master": {Mode: fs.ModeSymlink, Data: []byte("../br0")}}
	for name, text := range map[string]string{
		"etc/os-release": "NAME=x\nPRETTY_NAME=\"Debian 13\"\n", "proc/sys/kernel/osrelease": "6.12.0\n", "proc/stat": "cpu 1\nbtime 1000\n",
		"proc/cpuinfo": "model\t: 1\nmodel name\t: EPYC 7302\n", "proc/loadavg": "0.50 1.00 2.00 1/100 42\n",
		"sys/block/sda/size": "8\n", "sys/block/sda/device/model": "ST4000 \n", "sys/block/sda/queue/rotational": "1\n",
		"sys/block/zd0/size": "8\n", "sys/class/net/eno1/speed": "-1\n",
	} {
		root[name] = &fstest.MapFile{Data: []byte(text)}
	}
	got := readSystem(root, []net.Interface{{Index: 1 << 30, Name: "eno1", MTU: 1500}, {Name: "dv525400aabbcc"}})
	want := &api.NodeSystem{OS: "Debian 13", Kernel: "6.12.0", CPUModel: "EPYC 7302", BootedAt: time.Unix(1000, 0).UTC(),
		Load: []float64{0.5, 1, 2}, Disks: []api.SystemDisk{{Name: "sda", Model: "ST4000", SizeBytes: 4096, Rotational: true}},
		NICs: []api.SystemNIC{{Name: "eno1", MTU: 1500, Master: "br0"}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}
