package advice

import (
	"net/http"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// actions has the commands that are one request. Those that give up data or need a person's word, such as a recovery or the
// confirmation that a node is off, are omitted on purpose. $1 and $2 stand for names, which need no escaping.
var actions = []struct{ command, label, method, path, body string }{
	{"debvisor acme-cert renew $1", "Renew", http.MethodPost, "acme_certificates/$1/renew", ""},
	{"debvisor alert test $1", "Send test message", http.MethodPost, "receivers/$1/test", ""},
	{"debvisor backup copy $1 --to $2", "Copy backup", http.MethodPost, "backups/$1/copy", `{"store":"$2"}`},
	{"debvisor backup create $1 --store $2", "Back up now", http.MethodPost, "vms/$1/backup", `{"store":"$2"}`},
	{"debvisor backup test $1", "Test restore", http.MethodPost, "backups/$1/test", ""},
	{"debvisor backup-policy set $1 --disabled=false", "Enable policy", http.MethodPatch, "backup_policies/$1", `{"disabled":false}`},
	{"debvisor backup-store check $1", "Check store", http.MethodPost, "backup_stores/$1/maintain", `{}`},
	{"debvisor backup-store gc $1", "Collect garbage", http.MethodPost, "backup_stores/$1/maintain", `{"gc":true}`},
	{"debvisor backup-store scrub $1", "Scrub store", http.MethodPost, "backup_stores/$1/maintain", `{"scrub":true}`},
	{"debvisor cluster arm", "Enable failover", http.MethodPatch, "config/" + api.ConfigName, `{"failover_off":null}`},
	{"debvisor cluster resume", "Resume cluster", http.MethodPost, "cluster/resume", ""},
	{"debvisor host-config promote $1", "Resume rollout", http.MethodPost, "host_configs/$1/promote", ""},
	{"debvisor job execute $1", "Run now", http.MethodPost, "jobs/$1/execute", ""},
	{"debvisor node power $1", "Check BMC", http.MethodPost, "nodes/$1/power/status", ""},
	{"debvisor node renew $1", "Renew", http.MethodPost, "nodes/$1/renew", ""},
	{"debvisor owner take $1", "Take ownership", http.MethodPost, "owners/$1", ""},
	{"debvisor plugin reload $1", "Reload plugin", http.MethodPost, "plugins/$1/reload", ""},
	{"debvisor replication sync $1", "Sync now", http.MethodPost, "recovery_plans/$1/sync", ""},
	{"debvisor service-cert renew $1", "Renew", http.MethodPost, "service_certificates/$1/renew", ""},
	{"debvisor standby sync $1", "Sync now", http.MethodPost, "vms/$1/standby/sync", ""},
	{"debvisor vm resume $1", "Resume", http.MethodPost, "vms/$1/resume", ""},
	{"debvisor vm set $1 --standby-rpo 1m", "Add standby", http.MethodPatch, "vms/$1", `{"standby":{"rpo_ns":60000000000}}`},
	{"debvisor vm start $1", "Start", http.MethodPost, "vms/$1/start", ""},
	{"debvisor vuln feed update", "Update feed", http.MethodPost, "vuln-feed/update", `{}`},
}

// actionOf returns nil for a command that is not in the table, or that has placeholders.
func actionOf(command string) *api.AdviceAction {
	if command == "" || command != strings.ToLower(command) {
		return nil
	}
	command, tenant, _ := strings.Cut(command, " --tenant ")
	words := strings.Fields(command)
	for _, a := range actions {
		names := match(strings.Fields(a.command), words)
		if names == nil {
			continue
		}
		if strings.HasPrefix(a.path, "backup_stores/") { // advised for a tenant's VM, but a store belongs to the cluster
			tenant = ""
		}
		return &api.AdviceAction{Label: a.label, Method: a.method, Path: "/v1/" + names.Replace(a.path), Tenant: tenant,
			Body: names.Replace(a.body)}
	}
	return nil
}

// match returns the names that a command has in place of a pattern's variables; nil if it differs otherwise.
func match(pattern, words []string) *strings.Replacer {
	if len(pattern) != len(words) {
		return nil
	}
	var pairs []string
	for i, word := range pattern {
		if strings.HasPrefix(word, "$") {
			pairs = append(pairs, word, words[i])
		} else if word != words[i] {
			return nil
		}
	}
	return strings.NewReplacer(pairs...)
}
