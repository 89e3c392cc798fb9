package cmdline

import "strings"

// tenantCommands use --tenant, like the commands below them. The CLI refuses the flag for the others, and its tests check that
// each of these sends it.
var tenantCommands = []string{
	"anomaly list", "app", "apply", "audit list", "backup", "backup-policy", "baseline", "budget", "can-i", "compliance findings",
	"compliance fix", "cost", "cost price-book assign", "destroy", "diagnose", "diff", "dns", "doctor", "drill", "events", "export",
	"failover", "firewall", "flag", "forward", "health", "history", "image", "inventory", "job", "key create", "license", "local backup",
	"local vm", "mcp", "metric", "network", "owner", "plan", "proposal", "replication", "revert", "role create", "runbook run", "secret",
	"secret-hook", "secret-store test", "selftest", "simulate", "standby", "task list", "top", "trash", "trend analyze", "user create",
	"vm", "volume", "vsphere", "vuln", "why",
}

// clusterCommands are the exceptions below tenantCommands.
var clusterCommands = []string{
	"baseline auto", "baseline list", "cost config", "cost node-cost", "cost power", "cost price-book", "license fingerprint",
	"license issuer", "license keygen", "license verify", "local vm list", "metric query", "proposal list", "vuln config", "vuln feed",
	"vuln match",
}

// TakesTenant reports whether the command that starts with these words uses --tenant. The longest entry of the two lists decides.
func TakesTenant(words []string) bool {
	return longest(words, tenantCommands) > longest(words, clusterCommands)
}

// Under reports whether a command is one of these, or below one.
func Under(words, commands []string) bool { return longest(words, commands) > 0 }

// longest returns the length of the longest of these commands that the words start with, or 0.
func longest(words, commands []string) (length int) {
	line := strings.Join(words, " ") + " "
	for _, command := range commands {
		if strings.HasPrefix(line, command) && line[len(command)] == ' ' {
			length = max(length, len(command))
		}
	}
	return length
}
