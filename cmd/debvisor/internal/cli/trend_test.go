//go:build linux

package cli

import "testing"

func TestDemoDataHasTrendsAnomaliesAndBaselines(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir(), "--demo-data", "--host-commands")
	for _, list := range []string{"backup", "backup-policy", "job", "budget", "flag", "region", "trash", "host-config", "secret", "user"} {
		u.says(list+" list", "demo")
	}
	u.says("trend analyze pool/demo", "full in ")
	u.says("trend list", "pool/demo", "full in ")
	u.says("anomaly list vm/web-1 --since 28d", "EXPECTED")
	u.says("baseline create vm/web-1 -o wide", "automatic", "vm_cpu_percent", "█")
	u.says("alert rule create busy --metric vm_cpu_percent --above 1 --plan", "would have fired", "series in the last week")
	u.refuses(map[string]string{"trend analyze vm/none": "does not exist", "anomaly list vm/web-1 --since 500d": "400d"})
}
