package billing

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// The columns of FOCUS 1.2, grouped by how often their values change. ServiceProviderName and HostProviderName are from 1.3.
// New columns go last, because readers may rely on positions.
const focusHeader = "BillingPeriodStart,BillingPeriodEnd,ChargeCategory,ChargeClass,ChargeFrequency,InvoiceIssuerName,ProviderName," +
	"PublisherName,ServiceProviderName,HostProviderName,RegionId,RegionName," +
	"BillingAccountId,BillingAccountName,SubAccountId,SubAccountName,BillingCurrency,ResourceId,ResourceName,ResourceType,Tags," +
	"ChargePeriodStart,ChargePeriodEnd," +
	"ServiceCategory,ServiceName,ChargeDescription,PricingUnit,ConsumedUnit,PricingQuantity,ConsumedQuantity,ListUnitPrice," +
	"ContractedUnitPrice,ListCost,ContractedCost,EffectiveCost,BilledCost," +
	"x_EnergyKWh,x_CarbonGrams,x_EnergySource,x_Node,SkuId,SkuPriceId,SkuMeter,SkuPriceDetails\r\n"

const (
	quantityPlaces = 12
	unitEnergy     = "energy_kwh"
)

// focusUnit returns the service category, service name, description and unit of a charge.
func focusUnit(unit string) [4]string {
	switch unit {
	case "vm_hour":
		return [4]string{"Compute", "Virtual Machines", "VM", "Hours"}
	case "cpu_hour":
		return [4]string{"Compute", "Virtual Machines", "vCPUs", "vCPU-Hours"}
	case "memory_gib_hour":
		return [4]string{"Compute", "Virtual Machines", "Memory", "GiB-Hours"}
	case "disk_gib_month":
		return [4]string{"Storage", "Volumes", "Disks in pool ", "GiB-Months"}
	case "snapshot_month":
		return [4]string{"Storage", "Snapshots", "Snapshots", "Snapshot-Months"}
	case "backup_gib_month":
		return [4]string{"Storage", "Backups", "Backup data", "GiB-Months"}
	case "image_gib_month":
		return [4]string{"Storage", "Images", "Images", "GiB-Months"}
	case "address_month":
		return [4]string{"Networking", "Network", "Floating addresses", "Address-Months"}
	case unitEgress:
		return [4]string{"Networking", "Network", "Traffic sent", "GiB"}
	}
	return [4]string{"Compute", "Virtual Machines", "Energy, not charged", "Kilowatt-Hours"}
}

// cells joins values for CSV, with a comma after each. A value that a spreadsheet would take for a formula gets an apostrophe.
func cells(values ...string) string {
	var out strings.Builder
	for _, v := range values {
		if lead := strings.TrimSpace(v); lead != "" && strings.ContainsAny(lead[:1], "=+-@") {
			v = "'" + v
		}
		if strings.ContainsAny(v, ",;\"\r\n") {
			v = `"` + strings.ReplaceAll(v, `"`, `""`) + `"`
		}
		out.WriteString(v)
		out.WriteByte(',')
	}
	return out.String()
}

// tagsOf writes labels as a JSON object. Separators inside them are escaped, so that no reader can take a part for a cell.
func tagsOf(labels map[string]string) string {
	if len(labels) == 0 {
		return ""
	}
	safe := map[string]json.RawMessage{}
	for key, value := range labels {
		text, _ := json.Marshal(value)
		safe[key] = json.RawMessage(strings.NewReplacer(",", `\u002c`, ";", `\u003b`).Replace(string(text)))
	}
	raw, _ := json.Marshal(safe)
	return string(raw)
}

func trimmed(r *big.Rat, places int) string {
	return strings.TrimSuffix(strings.TrimRight(r.FloatString(places), "0"), ".")
}

func hasStoppedPrice(unit string) bool { return unit == "cpu_hour" || unit == "memory_gib_hour" }

// skuCells ends a row. FOCUS requires the same IDs across accounts and over time, so they name a price, but no price book or amount.
func skuCells(unit, pool string, stopped bool) string {
	sku := unit
	details := ""
	switch unit {
	case "cpu_hour":
		details = `{"CoreCount":1}`
	case "memory_gib_hour":
		details = `{"MemorySize":1}`
	case "disk_gib_month":
		sku += ":" + pool
		details = `{"DiskSpace":1}`
	}
	price := sku
	if stopped && hasStoppedPrice(unit) {
		price += ":stopped"
	}
	return strings.TrimSuffix(cells(sku, price, unit, details), ",") + "\r\n"
}

func itemCells(it item, stopped bool) string {
	u := focusUnit(it.Unit)
	u[2] += it.Pool
	if stopped && hasStoppedPrice(it.Unit) {
		u[2] += " while stopped"
	}
	count := new(big.Int).Mul(big.NewInt(it.Count), big.NewInt(it.seconds))
	quantity, price := trimmed(new(big.Rat).SetFrac(count, big.NewInt(it.Per)), quantityPlaces), trimmed(big.NewRat(it.Price, 1e8), 8)
	amount := api.FormatAmount(it.cost)
	return cells(u[0], u[1], u[2], u[3], u[3], quantity, quantity, price, price, amount, amount, amount, amount)
}

// Export writes the month as CSV in FOCUS 1.2: a row for each use, unit and day. Use without a price has no rows.
func (m *Month) Export(w io.Writer, visible Visible) error {
	nodes, err := m.nodes()
	if err != nil {
		return err
	}
	out, provider, region := bufio.NewWriterSize(w, 64<<10), cmp.Or(m.config().Provider, "debvisor"), fsm.Settings(m.view).Region
	month := cells(m.Start.Format(time.RFC3339), m.End.Format(time.RFC3339), "Usage", "", "Usage-Based",
		provider, provider, provider, provider, provider, region, region)
	var days [31]string
	for day := range days {
		days[day] = cells(m.Start.AddDate(0, 0, day).Format(time.RFC3339), m.Start.AddDate(0, 0, day+1).Format(time.RFC3339))
	}
	_, failed := out.WriteString(focusHeader) // the writer keeps its first error
	err = m.eachUse(visible, func(meter *api.Meter, u *api.MeteredUse) {
		currency := m.ratesOf(&u.Footprint).currency
		if currency == "" || failed != nil {
			return
		}
		account := m.account(&u.Footprint)
		resource := month + cells(account, account, account, account, currency, meter.ID, u.Name,
			map[string]string{api.KindVM: "Virtual Machine", api.KindVolume: "Volume", api.KindTenant: "Tenant"}[meter.Kind],
			tagsOf(u.Labels))
		row := func(day int, rest string) {
			_, _ = out.WriteString(resource)
			_, _ = out.WriteString(days[day])
			_, failed = out.WriteString(rest)
		}
		m.items(u, func(first, last int, items []item) {
			for _, it := range items {
				rest := itemCells(it, u.Node == "") + ",,," + u.Node + "," + skuCells(it.Unit, it.Pool, u.Node == "")
				for day := first; day <= last; day++ {
					row(day, rest)
				}
			}
		})
		for day, joules := range u.Joules {
			if e := m.energyOf(nodes[u.Node], u.Source, joules); joules > 0 {
				row(day, energyCells(e)+u.Node+","+skuCells(unitEnergy, "", false))
			}
		}
	})
	if err != nil {
		return err
	}
	return out.Flush()
}

func energyCells(e energy) string {
	u, kwh, grams := focusUnit(unitEnergy), strconv.FormatFloat(e.kwh, 'f', 6, 64), ""
	if e.carbon {
		grams = strconv.FormatFloat(e.grams, 'f', 3, 64)
	}
	return cells(u[0], u[1], u[2], u[3], u[3], kwh, kwh, "0", "0", "0.00", "0.00", "0.00", "0.00", kwh, grams, e.sources[0])
}
