package vuln

import "github.com/debvisor/debvisor/api"

// Upgrades groups the findings that count towards the score by package. Both lists are worst first. osID is Inventory.OS.
func Upgrades(osID string, findings []api.VulnFinding) []api.VulnUpgrade {
	upgrades := []api.VulnUpgrade{}
	d := lookupDistribution(osID)
	positions := map[[2]string]int{}
	listed := map[[3]string]bool{}
	for _, f := range findings {
		if d == nil || !f.Scored() || f.Accepted != nil {
			continue
		}
		key := [2]string{f.Package, f.Version}
		if _, known := positions[key]; !known {
			positions[key] = len(upgrades)
			upgrades = append(upgrades, api.VulnUpgrade{Package: f.Package, Binaries: f.Binaries, Version: f.Version, Score: f.Score})
		}
		u := &upgrades[positions[key]]
		u.Exploited = u.Exploited || f.Exploited
		if f.FixedVersion != "" && (u.FixedVersion == "" || d.format.Compare(f.FixedVersion, u.FixedVersion) > 0) {
			u.FixedVersion = f.FixedVersion
			u.NeedsReboot = f.NeedsReboot
		}
		if id := [3]string{f.Package, f.Version, f.ID}; !listed[id] {
			listed[id] = true
			u.IDs = append(u.IDs, f.ID)
		}
	}
	return upgrades
}
