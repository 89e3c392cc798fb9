//go:build linux

package cli

import "testing"

func TestABudgetRefusesGrowthButNoStart(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create web --cpus 2 --memory 128MiB")
	u.must("cost price-book create standard --currency eur --cpu-hour 0.01")
	u.says("cost price-book assign standard --plan", "+14.40 EUR a month")
	u.must("cost price-book assign standard")
	u.must("budget create monthly --month 10 --then refuse_growth --warn 50,90")
	u.says("budget list", "50 90", "refuse_growth")
	u.says("why budget/monthly", "monthly")
	u.refuses(map[string]string{"vm create db --cpus 1 --memory 128MiB": "exceed it by 11.60 EUR", "budget create none --month 0": "above 0"})
	u.must("vm stop web")
	u.must("vm start web")
}

func TestMovingAVolumeToADearerPoolIsPlannedAndBudgeted(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("pool create fast")
	u.must("vm create web --cpus 1 --memory 128MiB --disk 1GiB")
	u.must("vm stop web")
	u.must("apply -f " + writeIn(t, t.TempDir(), "prices.hcl", `price_book "standard" {
		currency = "EUR"
		rate {
			disk_gib_month = "1"
			pools          = { fast = "3" }
		}
	}`))
	u.must("cost price-book assign standard")
	var volumes []struct{ Name string }
	decodeJSON(t, u.must("volume list -o json"), &volumes)
	move := "volume move " + volumes[0].Name + " --pool fast"
	u.says(move+" --plan", "+2.00 EUR a month")
	u.must("budget create monthly --month 2 --then refuse_growth")
	u.refuses(map[string]string{move: "exceed it by 1.00 EUR"})
}
