//go:build e2e

package lifecycle_test

import "testing"

func TestDisksThatARecoveryPointLacksKeepTheirHardware(t *testing.T) {
	t.Parallel()
	const steps = "layout:0 replicate:1 add-nic:1 add-disk:1 sync:1 remove-nic:1 failover:1 add-nic:1 add-disk:1 forced-failover:1 " +
		"add-disk:1 add-nic:1 failover:1"
	simulated.examine(t, "fixed", parseSteps(t, steps))
}

func TestADestroyedStoreHidesNoBackupThatIsNewerThanTheStandby(t *testing.T) {
	t.Parallel()
	simulated.examine(t, "fixed", parseSteps(t, "layout:2 standby-add:110 standby-add:107 lose-majority:53"))
}
