//go:build linux

package cli

import (
	"strings"
	"testing"
)

func TestPassthroughFromPoolToRestore(t *testing.T) {
	t.Parallel()
	u, dir := userOfDev(t, t.TempDir(), "--nodes", "2"), t.TempDir()
	u.must("device scan node1")
	u.must("tenant create shop")
	u.must("device-pool create gpu --model 10DE:2231 --address node1/0000:01:00.0")
	u.must("vm create one --memory 64MiB --disk 1MiB --device gpu")
	u.says("device list --node node1 -o wide", "default/one", "the host uses interface eth0")
	u.says("why device_pool/gpu", "1 reserved and 0 free")
	u.refuses(map[string]string{
		"device-pool create boot --address node1/0000:02:00.0": "the host uses disk",
		"device-pool create none --address node1/0000:09:00.0": "has no device",
		"device-pool create short --address 01:00.0":           "NODE/ADDRESS",
		"device-pool set gpu --tenants shop":                   "would lose its device",
		"device-pool set gpu --model 8086:1572":                "would lose its device",
		"device-pool delete gpu":                               "is used by",
		"device list --node node9":                             "node9",
		"vm create other --device tpu":                         "tpu",
		"vm create other --device gpu --tenant shop":           "may not use device pool",
		"vm set one --device=":                                 "stopped",
		"vm migrate one --copy-storage":                        "passthrough devices",
		"vm snapshot create one now --memory":                  "passthrough devices",
	})
	u.says("node drain node1 --plan", "passthrough devices")
	u.withKeyOfRole("operator").refuses(map[string]string{"device-pool set gpu --tenants default,shop": "admin"})
	u.must("device-pool set gpu --tenants default,shop")
	u.withNewKey("shop --role developer --tenant-only shop").must("vm create two --tenant shop --memory 64MiB --device gpu --wait=false")
	u.eventually("it waits", func() bool { return strings.Contains(u.must("why vm/two --tenant shop -o json").out, "are reserved") })

	u.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/key")
	u.must("backup create one --store vault --name monday")
	u.must("backup restore monday --name copy --start")
	u.must("vm snapshot create one before")
	u.must("vm stop one")
	u.must("vm clone one twin")
	u.says("vm show twin", "gpu")
	u.must("vm set one --device=")
	u.eventually("it gets the device", func() bool { return strings.Contains(u.must("vm show two --tenant shop").out, "gpu (0000:01:00.0)") })
	u.must("vm snapshot revert one before")
}
