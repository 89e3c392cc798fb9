package probe_test

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/mounttable"
	"github.com/debvisor/debvisor/internal/service/hardware/probe"
)

const (
	ok      = api.ConditionOK
	failing = api.ConditionFailing
	unknown = api.ConditionUnknown

	passed = `{"serial_number":"Z1","smart_status":{"passed":true}`
	disk   = "sys/block/sda/diskseq=1\n"
	mirror = "sys/block/md0/md/level=raid1\nsys/block/md0/md/raid_disks=2\nsys/block/md0/md/array_state=clean\n"
	tank   = "proc/spl/kstat/zfs/tank/state=ONLINE\n"
	san    = "sys/block/dm-0/dm/uuid=mpath-1\nsys/block/dm-0/dm/name=san\n"
	bond   = `sys/class/net/bonding_masters=bond0
		sys/class/net/bond0/bonding/slaves=a b
		sys/class/net/a/bonding_slave/mii_status=up
		sys/class/net/b/bonding_slave/mii_status=up
		sys/class/net/a/carrier=1
		sys/class/net/b/carrier=1
`
)

// files reads lines of PATH=CONTENT and PATH=->TARGET.
func files(text string) fstest.MapFS {
	root := fstest.MapFS{}
	for line := range strings.Lines(text) {
		name, content, _ := strings.Cut(strings.TrimSpace(line), "=")
		root[name] = &fstest.MapFile{Data: []byte(content)}
		if target, isLink := strings.CutPrefix(content, "->"); isLink {
			root[name] = &fstest.MapFile{Data: []byte(target), Mode: fs.ModeSymlink}
		}
	}
	return root
}

// newHost has programs that all print output, or without it none.
func newHost(t *testing.T, tree, output string) *probe.Host {
	return &probe.Host{Root: files(tree), StateDir: t.TempDir(), Run: func(context.Context, string, ...string) ([]byte, error) {
		if output == "" {
			return nil, exec.ErrNotFound
		}
		return []byte(output), nil
	}}
}

func expect(t *testing.T, all []api.HardwareComponent, name, state, detail string) api.HardwareComponent {
	t.Helper()
	for _, c := range all {
		if c.Name == name && c.State == state && strings.Contains(c.Detail, detail) {
			return c
		}
	}
	t.Errorf("got %+v, want %s %s with %q", all, name, state, detail)
	return api.HardwareComponent{}
}

func attribute(fields string) string {
	return passed + `,"ata_smart_attributes":{"table":[{` + fields + `}]}}`
}

// ssd has one attribute, and the standard endurance figure unless that is negative.
func ssd(id int, name string, value, raw, standard int) string {
	return fmt.Sprintf(`%s,"ata_smart_attributes":{"table":[{"id":%d,"name":%q,"value":%d,"raw":{"string":"%d"}}]},
		"ata_device_statistics":{"pages":[{"number":1,"table":[{"offset":8,"value":99,"flags":{"valid":true}}]},
		{"number":7,"table":[{"offset":8,"value":%d,"flags":{"valid":%t}}]}]}}`, passed, id, name, value, raw, standard, standard >= 0)
}

func zpool(rows, errors string) string {
	return "  pool: tank\nconfig:\n\n\tNAME STATE READ WRITE CKSUM\n\ttank ONLINE 0 0 0\n\t  " + rows + "\n\nerrors: " + errors + "\n"
}

var findings = []struct{ tree, output, name, state, detail string }{
	{disk, passed + "}", "sda", ok, ""},
	{disk, `{"smart_status":{"passed":false}}`, "sda", failing, "health check"},
	{disk, attribute(`"id":197,"name":"Current_Pending_Sector","raw":{"string":"8"}`), "sda", failing, "Pending_Sector: 8"},
	{disk, attribute(`"id":5,"name":"Reallocated_Sector_Ct","raw":{"value":131072,"string":"0 (0 2)"}`), "sda", ok, ""},
	{disk, attribute(`"id":177,"name":"Wear_Leveling_Count","value":7`), "sda", failing, "93% worn"},
	{disk, attribute(`"id":230,"name":"Media_Wearout_Indicator","value":1`), "sda", ok, ""},
	{disk, ssd(197, "Pending_Sector_Count", 100, 12, 0), "sda", failing, "Count: 12"},
	{disk, ssd(197, "Current_Pending_ECC_Cnt", 100, 1, 0), "sda", ok, ""},
	{disk, ssd(5, "Reallocate_NAND_Blk_Cnt", 100, 50, 0), "sda", failing, "Cnt: 50"},
	{disk, ssd(202, "Percent_Lifetime_Remain", 201, 155, 155), "sda", failing, "155% worn"},
	{disk, ssd(202, "Percent_Lifetime_Remain", 201, 155, -1), "sda", failing, "155% worn"},
	{disk, ssd(202, "Percent_Lifetime_Used", 0, 100, -1), "sda", failing, "100% worn"},
	{disk, ssd(202, "Percent_Lifetime_Remain", 3, 97, 0), "sda", failing, "97% worn"},
	{disk, ssd(202, "Percent_Lifetime_Remain", 97, 5020, 3), "sda", ok, " 3% worn"},
	{disk, ssd(230, "Media_Wearout_Indicator", 100, 0, 154), "sda", failing, "154% worn"},
	{disk, ssd(231, "SSD_Life_Left", 1, 99, 0), "sda", ok, " 1% worn"},
	{disk, ssd(231, "SSD_Life_Left", 2, 100, 100), "sda", failing, "100% worn"},
	{disk, ssd(231, "SSD_Life_Left", 1, 1, 19), "sda", failing, "99% worn"},
	{disk, ssd(233, "Media_Wearout_Indicator", 95, 0, 255), "sda", unknown, "255"},
	{disk, ssd(177, "Wear_Leveling_Count", 1, 7000, 255), "sda", failing, "99% worn"},
	{disk, ssd(177, "Wear_Leveling_Count", 134, 71147, -1), "sda", unknown, "134"},
	{disk, ssd(177, "Wear_Leveling_Count", 253, 0, -1), "sda", ok, ""},
	{disk, passed + `,"nvme_smart_health_information_log":{"percentage_used":89}}`, "sda", ok, "89% worn"},
	{disk, passed + `,"nvme_smart_health_information_log":{"percentage_used":90}}`, "sda", failing, "90% worn"},
	{disk, passed + `,"scsi_error_counter_log":{"read":{"total_uncorrected_errors":2}}}`, "sda", failing, "errors: 2"},
	{disk, `{"smartctl":{"exit_status":2,"messages":[{"string":"open failed"}]}}`, "sda", unknown, "open failed"},
	{disk, passed, "sda", unknown, ""},
	{disk, "", "sda", unknown, "apt install smartmontools"},
	{disk + "sys/block/sda/device/state=offline", "", "sda", failing, "offline"},
	{mirror + "sys/block/md0/md/degraded=0", "", "md0", ok, ""},
	{mirror + "sys/block/md0/md/degraded=1", "", "md0", failing, "lacks 1 of 2"},
	{mirror + "sys/block/md0/md/degraded=0\nsys/block/md0/md/dev-sdb/state=faulty", "", "md0", failing, "sdb has failed"},
	{mirror + "sys/block/md0/md/array_state=inactive", "", "md0", failing, "inactive"},
	{mirror + "sys/block/md0/md/level=raid0", "", "md0", ok, ""},
	{mirror, "", "md0", unknown, ""},
	{tank, zpool("/dev/sda1 ONLINE 0 0 0\n\tspares\n\t  /dev/sdc1 AVAIL", "No known data errors"), "tank", ok, ""},
	{tank, zpool("/dev/sda1 ONLINE 0 0 1.2K", "No known data errors"), "tank", failing, "sda1 has"},
	{tank, zpool("/dev/sda1 ONLINE 0 0 0", "2 data errors, use '-v' for a list"), "tank", failing, "permanent"},
	{tank, "", "tank", unknown, ""},
	{"proc/spl/kstat/zfs/tank/state=SUSPENDED", "", "tank", failing, "SUSPENDED"},
	{san, "0 8 multipath 2 0 0 0 2 1 A 0 1 2 8:16 A 3 0 1 E 0 1 2 8:32 A 0 0 1", "san", ok, "2 of 2"},
	{san, "0 8 multipath 2 0 0 0 1 1 A 0 2 0 8:16 A 0 8:32 F 1", "san", failing, "8:32 is down"},
	{san, "", "san", unknown, ""},
	{"sys/block/nvme0c0n1/device/state=live\nsys/block/nvme0c1n1/device/state=connecting", "", "nvme0n1", failing, "1 of 2"},
	{bond, "", "bond0", ok, "2 of 2"},
	{bond + "sys/class/net/b/carrier=0", "", "bond0", failing, "b is down"},
}

func TestEachComponentIsJudged(t *testing.T) {
	for _, f := range findings {
		expect(t, newHost(t, f.tree, f.output).Check(t.Context(), nil), f.name, f.state, f.detail)
	}
}

func FuzzTheOutputOfPrograms(f *testing.F) {
	for _, finding := range findings {
		f.Add(finding.output)
	}
	f.Fuzz(func(t *testing.T, output string) {
		if all := newHost(t, disk+tank+san, output).Check(t.Context(), nil); len(all) != 3 {
			t.Errorf("got %+v", all)
		}
	})
}

func TestHardwareThatAHostLacksIsNotListed(t *testing.T) {
	host := newHost(t, `sys/block/vda/size=8
		sys/block/zd0/size=8
		sys/block/sda/device/vendor=QEMU
		sys/block/sdb/removable=1
		sys/block/sdc=->../devices/platform/host2/session1/block/sdc
		sys/block/dm-0/dm/uuid=LVM-1
		sys/block/md127/md/metadata_version=external:imsm
		proc/spl/kstat/zfs/arcstats=1
		sys/class/net/bonding_masters=bond0`, "")
	if all := host.Check(t.Context(), nil); len(all) != 0 {
		t.Errorf("got %+v", all)
	}
}

func TestAPortThatDisappearsIsMissedAfterARestart(t *testing.T) {
	first := newHost(t, bond, "")
	first.Check(t.Context(), nil)
	second := newHost(t, bond+"sys/class/net/bond0/bonding/slaves=a", "")
	second.StateDir = first.StateDir
	record := filepath.Join(first.StateDir, "bond-bond0")
	expect(t, second.Check(t.Context(), nil), "bond0", failing, record)
	if err := os.Remove(record); err != nil {
		t.Fatal(err)
	}
	expect(t, second.Check(t.Context(), nil), "bond0", ok, "1 of 1")
}

func TestASleepingDiskIsWokenOnceADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wakes := 0
		host := newHost(t, disk, "")
		host.Run = func(_ context.Context, _ string, args ...string) ([]byte, error) {
			if strings.HasPrefix(args[0], "--nocheck") {
				return []byte(`{"smartctl":{"exit_status":3}}`), nil
			}
			wakes++
			return []byte(passed + "}"), nil
		}
		for range 47 {
			expect(t, host.Check(t.Context(), nil), "sda", ok, "")
			<-time.After(time.Hour)
		}
		if wakes != 2 {
			t.Errorf("got %d wakes", wakes)
		}
	})
}

func TestWearNeverFalls(t *testing.T) {
	for state, outputs := range map[string][]string{
		failing: {ssd(177, "Wear_Leveling_Count", 1, 7000, -1), ssd(177, "Wear_Leveling_Count", 0, 7100, -1)},
		ok:      {ssd(231, "SSD_Life_Left", 1, 99, 0), ssd(231, "SSD_Life_Left", 1, 99, -1)},
	} {
		synctest.Test(t, func(t *testing.T) {
			host := newHost(t, disk, "")
			for _, output := range outputs {
				host.Run = func(_ context.Context, _ string, args ...string) ([]byte, error) {
					if !slices.Contains(args, "--log=devstat") {
						t.Errorf("%q omits the device statistics", args)
					}
					return []byte(output), nil
				}
				expect(t, host.Check(t.Context(), nil), "sda", state, "% worn")
				<-time.After(time.Hour)
			}
		})
	}
}

func TestUsesAreTracedThroughEveryLayer(t *testing.T) {
	host := newHost(t, disk+mirror+tank+bond+`sys/block/sdb/diskseq=2
		sys/block/dm-1/dm/name=vg--0-thin_tdata
		sys/class/block/dm-1/slaves/md0=
		sys/class/block/md0/slaves/sda1=
		sys/class/block/sda1=->../../block/sda/sda1
		sys/block/sda/sda1/partition=1
		sys/dev/block/9:0=->../../block/md0
		sys/class/net/bond0/upper_bond0.7=
		sys/class/net/bond0.7/upper_br7=
		sys/class/net/br7/bridge/bridge_id=8000.1`, zpool("/dev/sdb ONLINE 0 0 0", "No known data errors"))
	all := host.Check(t.Context(), []probe.Use{
		{Kind: api.KindPool, Name: "thin", LVM: &api.LVMPool{VolumeGroup: "vg-0", ThinPool: "thin"}},
		{Kind: api.KindPool, Name: "files", Mount: mounttable.Entry{Type: "zfs", Source: "tank/files"}},
		{Kind: api.KindPool, Name: "nas", Interfaces: []string{"bond0.7"}},
		{Kind: api.KindBackupStore, Name: "vault", Mount: mounttable.Entry{Device: "9:0"}},
	})
	want := map[string]string{"sda": "thin vault", "md0": "thin vault", "sdb": "files", "tank": "files", "bond0": "nas br7"}
	for _, c := range all {
		if strings.Join(slices.Concat(c.Pools, c.Stores, c.Bridges), " ") == want[c.Name] {
			delete(want, c.Name)
		}
	}
	if len(want) > 0 {
		t.Errorf("got %+v, want %v", all, want)
	}
}
