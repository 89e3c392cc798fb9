package host

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// plannedAction matches e.g. "Inst libssl3 [3.0.11-1] (3.0.13-1 Debian-Security:12/stable-security [amd64])".
var plannedAction = lazy.Regexp(`^(?:Inst|Conf) (\S+) (?:\[(\S+)\] )?\((\S+) (.*)\)`)

// ParsePending reads the output of apt-get --simulate. A package that a failed upgrade has left unconfigured is pending too.
func ParsePending(output string) (packages []api.PendingPackage) {
	seen := map[string]bool{}
	for line := range strings.Lines(output) {
		m := plannedAction().FindStringSubmatch(line)
		if m == nil || seen[m[1]] {
			continue
		}
		seen[m[1]] = true
		security := strings.Contains(strings.ToLower(m[4]), "-security")
		packages = append(packages, api.PendingPackage{Name: m[1], Installed: m[2], Available: m[3], Security: security})
	}
	return packages
}

func setPackages(status *api.PackageStatus, packages []api.PendingPackage) {
	var security, others []api.PendingPackage
	slices.SortFunc(packages, func(a, b api.PendingPackage) int { return strings.Compare(a.Name, b.Name) })
	for _, p := range packages {
		if p.Security {
			security = append(security, p)
		} else {
			others = append(others, p)
		}
	}
	status.Pending = len(packages)
	status.Security = len(security)
	status.Packages = slices.Concat(security, others)[:min(len(packages), api.PendingPackagesMax)]
}
