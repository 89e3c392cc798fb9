// Package advicetenant completes the commands in the texts of errors.
package advicetenant

import (
	"regexp"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// Add adds the tenant to the commands in an error that name an object of a tenant. Without it, they would fail, or act on a
// namesake in the default tenant. Many of these texts are stored with the log, so they are completed for display.
func Add(text, tenant string) string {
	if tenant == api.DefaultTenant || api.CheckName("tenant", tenant) != nil || !strings.Contains(text, ": debvisor ") {
		return text
	}
	command := regexp.MustCompile(`: debvisor (app|backup|backup-policy|failover|firewall|image|job|replication|secret|standby|trash|` +
		`vm|volume|why) [^;,()\n]*`)
	unchanged := regexp.MustCompile(` (--tenant|--all-tenants|-A|--help|--|after|and|if|in|on|or|to|with)( |$)|[.: ]$`)
	return command.ReplaceAllStringFunc(text, func(line string) string {
		if unchanged.MatchString(line) {
			return line
		}
		return line + " --tenant " + tenant
	})
}

// Of is the tenant of the object that an error is about; empty: it has none. It outranks the tenant of the request.
func Of(e *api.Error) string {
	tenant, _ := api.SplitKey(e.Key)
	if kind, _ := api.LookupKind(e.Kind); !kind.TenantScope {
		return ""
	}
	return tenant
}
