// Package all lists the services.
package all

import (
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/adoption"
	"github.com/debvisor/debvisor/internal/service/advice"
	"github.com/debvisor/debvisor/internal/service/alert"
	"github.com/debvisor/debvisor/internal/service/app"
	"github.com/debvisor/debvisor/internal/service/assistant"
	"github.com/debvisor/debvisor/internal/service/audit"
	"github.com/debvisor/debvisor/internal/service/backup"
	"github.com/debvisor/debvisor/internal/service/bmc"
	"github.com/debvisor/debvisor/internal/service/certificate"
	"github.com/debvisor/debvisor/internal/service/compliance"
	"github.com/debvisor/debvisor/internal/service/copies"
	"github.com/debvisor/debvisor/internal/service/cost"
	"github.com/debvisor/debvisor/internal/service/dependents"
	"github.com/debvisor/debvisor/internal/service/device"
	"github.com/debvisor/debvisor/internal/service/diagnosis"
	"github.com/debvisor/debvisor/internal/service/dns"
	"github.com/debvisor/debvisor/internal/service/flag"
	"github.com/debvisor/debvisor/internal/service/forward"
	"github.com/debvisor/debvisor/internal/service/ha"
	"github.com/debvisor/debvisor/internal/service/health"
	"github.com/debvisor/debvisor/internal/service/hostconfig"
	"github.com/debvisor/debvisor/internal/service/hostnetwork"
	"github.com/debvisor/debvisor/internal/service/image"
	"github.com/debvisor/debvisor/internal/service/job"
	"github.com/debvisor/debvisor/internal/service/ldap"
	"github.com/debvisor/debvisor/internal/service/license"
	"github.com/debvisor/debvisor/internal/service/network"
	"github.com/debvisor/debvisor/internal/service/oidc"
	"github.com/debvisor/debvisor/internal/service/owner"
	"github.com/debvisor/debvisor/internal/service/plugin"
	"github.com/debvisor/debvisor/internal/service/recovery"
	"github.com/debvisor/debvisor/internal/service/region"
	"github.com/debvisor/debvisor/internal/service/risk"
	"github.com/debvisor/debvisor/internal/service/runbook"
	"github.com/debvisor/debvisor/internal/service/secret"
	"github.com/debvisor/debvisor/internal/service/standby"
	"github.com/debvisor/debvisor/internal/service/telemetry"
	"github.com/debvisor/debvisor/internal/service/trash"
	"github.com/debvisor/debvisor/internal/service/update"
	"github.com/debvisor/debvisor/internal/service/vm"
	"github.com/debvisor/debvisor/internal/service/vmimport"
	"github.com/debvisor/debvisor/internal/service/vuln"
	"github.com/debvisor/debvisor/internal/service/vuln/feed"
)

// Services returns every service that has a part in the API.
func Services() service.List {
	return service.List{
		health.Service(),
		risk.Service(),
		copies.Service(),
		owner.Service(),
		cost.Service(),
		trash.Service(),
		job.Service(),
		hostconfig.Service(),
		hostnetwork.Service(),
		update.Service(),
		backup.Service(),
		recovery.Service(),
		compliance.Service(),
		image.Service(),
		vm.Service(),
		vmimport.Service(),
		ha.Service(),
		standby.Service(),
		network.Service(),
		alert.Service(),
		certificate.Service(),
		device.Service(),
		diagnosis.Service(),
		dns.Service(),
		flag.Service(),
		forward.Service(),
		plugin.Service(),
		region.Service(),
		secret.Service(),
		license.Service(),
		vuln.Service(),
		assistant.Service(),
		bmc.Service(),
		ldap.Service(),
		oidc.Service(),
		telemetry.Service(),
		audit.Service(),
		runbook.Service(),
		app.Service(),
		feed.Service(),
		adoption.Service(),
		dependents.Service(),
		advice.Service(), // after every service that changes advice
	}
}
