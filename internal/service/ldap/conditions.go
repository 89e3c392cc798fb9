package ldap

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/telemetry"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// The parts of a provider in the list of integrations.
const (
	PartCheck  = "check"
	PartSignIn = "sign-in"
)

const generalAdvice = "Bring the directory back, or correct the provider's address and credentials."

func judge(r *service.Report) {
	for p := range fsm.LDAPProviders.All(r.View) {
		c := r.Check(&p.Meta, api.EventIntegrationFailed).See("ldap test %s USER", p.Name)
		c.Reveals = api.KindUser
		check := newestCall(r, p.Name, PartCheck)
		signIn := newestCall(r, p.Name, PartSignIn)
		switch {
		case check.State == telemetry.StateFailing:
			c.Fail("the last check of ldap_provider %s failed: %s", p.Name, check.Detail).At(check.At)
			c.Manually("%s The next check ends this.", service.OwnStep(check.Next, generalAdvice))
		case signIn.State == telemetry.StateFailing:
			c.Fail("the last sign-in through ldap_provider %s failed: %s", p.Name, signIn.Detail).At(signIn.At)
			c.Manually("%s Then sign in through it.", service.OwnStep(signIn.Next, generalAdvice))
		case check.State == telemetry.StateOK:
			c.OK("the users of ldap_provider %s match the directory", p.Name).At(check.At)
		default:
			c.Unknown("ldap_provider %s has not been checked by the current leader yet", p.Name)
		}
	}
}

func newestCall(r *service.Report, provider, part string) (newest telemetry.Integration) {
	for _, host := range r.Hosts {
		for _, call := range host.Integrations {
			if call.Type == api.KindLDAP && call.Name == provider && call.Part == part && call.At.After(newest.At) {
				newest = call
			}
		}
	}
	return newest
}
