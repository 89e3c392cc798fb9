//go:build linux

package cli

import (
	"strings"
	"testing"
)

const shopWithPrices = `
price_book "standard" {
  currency = "EUR"
  rate {
    cpu_hour        = "0.01"
    memory_gib_hour = 0.004
    stopped_percent = 0
  }
}
tenant "shop" { price_book = "standard" }
tenant "rival" { price_book = "standard" }
budget "monthly" {
  tenant = "shop"
  month  = "0.0001"
  warn   = [50, 100]
}
vm "web" {
  tenant = "shop"
  cpus   = 2
  memory = "256MiB"
  labels = { team = "=red" }
}
vm "secret-plan" {
  tenant = "rival"
  cpus   = 1
  memory = "256MiB"
}`

func TestCostsArePlannedReportedAndKeptApart(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.says("cost report", "Metering is not enabled")
	file := " -f " + writeIn(t, t.TempDir(), "shop.hcl", shopWithPrices)
	u.says("apply"+file, "+15.12 EUR a month for tenant shop", "Budget shop/monthly is exceeded by 15.12", "stopped_percent = 0")
	u.says("apply"+file, "nothing to do")
	u.says("vm stop web --tenant shop --plan", "-15.12 EUR a month")
	u.says("tenant usage shop", "0.021 EUR per hour, 15.12 EUR per 30 days")
	u.says("cost pricing", "15.12 EUR", "cpu_hour=0.01 memory_gib_hour=0.004 stopped_percent=0")
	u.must("cost node-cost create all --month 310")
	u.eventually("both VMs are in the export", func() bool {
		csv := u.must("cost export --format focus").out
		return strings.Contains(csv, ",web,") && strings.Contains(csv, ",secret-plan,")
	})
	u.says("cost report --by label:team", "=red", "(no label)", "(total)")
	u.says("cost analyze", "vm/shop/web", "new", "Your own cost")
	u.says("cost energy", "node1", "unknown")
	u.says("budget status", "shop/monthly")
	u.eventually("the budget's alert fires", func() bool {
		return strings.Contains(u.must("alert list -o json").out,
			"100% of budget shop/monthly")
	})

	customer := u.withNewKey("customer --role admin --tenant-only shop")
	for _, words := range []string{"report --by vm -o json", "export", "analyze -o json", "pricing"} {
		got := customer.must("cost " + words).out
		if !strings.Contains(got, "shop") || strings.Contains(got, "rival") || strings.Contains(got, "operator") {
			t.Errorf("cost %s shows a customer: %s", words, got)
		}
	}
	customer.refuses(map[string]string{"cost report --tenant rival": "may not", "cost node-cost list": "may not"})
	u.refuses(map[string]string{
		"cost report --month 2027-13":                           "a year and a month",
		"cost report --month 9999-01":                           "is in the future",
		"cost report --by colour":                               "label:KEY",
		"cost report --tenant shpo":                             "does not exist",
		"cost export --format pdf":                              "only format",
		"cost price-book create us --currency USD":              "one currency",
		"cost price-book create x --currency EUR --cpu-hour -1": "cpu",
		"cost price-book assign none":                           `price_book "none" does not exist`,
	})

	u.must("tenant erase shop --yes")
	u.says("cost report --tenant shop --by vm", "shop/web")
	u.must("tenant create shop")
	u.says("cost report --tenant shop --by vm", "no metered use")
	u.says("cost report --by vm -o json", "vm/shop.deleted-")
	if got := u.withNewKey("later --role viewer --tenant-only shop").must("cost report --by vm").out; strings.Contains(got, "web") {
		t.Errorf("a new tenant sees the costs of an earlier one: %s", got)
	}
}
