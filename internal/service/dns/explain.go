package dns

import (
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func zoneSummary(s *service.Story, key string) string {
	z := fsm.DNSZones.Get(s.View, key)
	status := dnssecStatus(s.View, z)
	return fmt.Sprintf("dns_zone %s hosts %s at serial %d. %s", key, z.Domain, fsm.DNSStates.Get(s.View, z.Domain).Serial, status.Advice)
}

func zoneChange(s *service.Story, r *api.Record, c *api.Change) {
	switch r.Op {
	case fsm.RotateDNSKey.Op():
		s.Add(r, "key rotation started %s", service.ByText(r))
	case fsm.ConfirmDS.Op():
		s.Add(r, "change of the DS records confirmed %s", service.ByText(r))
	default:
		s.AddChange(r, c)
	}
}

func recordSummary(s *service.Story, key string) string {
	record := fsm.DNSRecords.Get(s.View, key)
	z := fsm.DNSZones.Get(s.View, api.Key(record.Tenant, record.Zone))
	text := fmt.Sprintf("dns_record %s has the %s records of %s", key, record.Type, api.DNSName(record.Host, z.Domain))
	for _, warning := range recordWarnings(s.View, z, record) {
		text += "; warning: " + warning
	}
	return text
}

func dnssecStatus(view *fsm.View, z *api.DNSZone) api.DNSSECStatus {
	state := fsm.DNSStates.Get(view, z.Domain)
	status := api.DNSSECStatus{Domain: z.Domain, Phase: state.Phase(z), Keys: []api.DNSSECKey{},
		KeyWanted: state.KeyWanted, RetireAt: state.RetireAt}
	for _, key := range state.Keys {
		status.Keys = append(status.Keys, api.DNSSECKey{Tag: key.Tag(), DS: key.DS(z.Domain), DNSKEY: key.DNSKEY(), AddedAt: key.AddedAt})
		status.SignaturesExpire = state.SignedAt.Add(api.DNSSignatureLife)
	}
	parent := fsm.DelegatingDNSZone(view, z)
	if parent != nil {
		status.HostedParent = parent.Domain
	}
	changing := status.Phase == api.DNSSECRotating || status.Phase == api.DNSSECDisabling
	status.Unconfirmed = changing && !state.KeyWanted && state.RetireAt.IsZero()
	status.Advice = dnssecAdvice(&status, state, parent)
	switch {
	case state.DSUnchecked:
		status.Advice = uncheckedAdvice(state)
		status.Next = "debvisor dns zone ds " + z.Name + " --checked" + service.TenantFlag(z.Tenant)
	case status.Unconfirmed:
		status.Next = "debvisor dns zone ds " + z.Name + " --confirm" + service.TenantFlag(z.Tenant)
	case status.Phase == api.DNSSECOff:
		status.Next = "debvisor dns zone set " + z.Name + " --dnssec" + service.TenantFlag(z.Tenant)
	}
	return status
}

func uncheckedAdvice(state *api.DNSState) string {
	const lost = "The cluster was restored, and any DNSSEC key created after its backup is lost. Validating resolvers reject the domain "
	if len(state.Keys) == 0 {
		return lost + "if the registrar has a DS record for it. Remove any that you find there."
	}
	return lost + "if the registrar has only DS records of lost keys. Replace those with: " + state.Keys[len(state.Keys)-1].DS(state.Name)
}

func dnssecAdvice(status *api.DNSSECStatus, state *api.DNSState, parent *api.DNSZone) string {
	switch {
	case status.Phase == api.DNSSECOff:
		return "DNSSEC is off."
	case status.KeyWanted:
		return "The leader is creating a signing key."
	case status.Phase == api.DNSSECDisabling:
		return disablingAdvice(status)
	case !state.DSReady:
		return fmt.Sprintf("The DS record must not be published yet: resolvers may have unsigned answers until %s, and every server must "+
			"have the signed zone.", adviceTime(state.Keys[0].KnownAt))
	case status.Phase == api.DNSSECRotating:
		return rotationAdvice(status)
	case parent == nil:
		return "Resolvers validate the zone once its DS record is published. Enter it at the registrar, and remove those of other keys."
	case !parent.DNSSEC:
		return fmt.Sprintf("The hosted parent %s has the DS record, but resolvers use it only if that zone is signed too.", parent.Domain)
	}
	return fmt.Sprintf("The hosted parent %s has the DS record.", parent.Domain)
}

func rotationAdvice(status *api.DNSSECStatus) string {
	oldTag := status.Keys[0].Tag
	newTag := status.Keys[1].Tag
	switch {
	case !status.Unconfirmed:
		return fmt.Sprintf("The old key %d is destroyed after %s, once every server has the new key. Keep its DS record until then.",
			oldTag, adviceTime(status.RetireAt))
	case status.HostedParent != "":
		return fmt.Sprintf("The hosted parent %s has the DS record of the new key %d. Confirm it to end the rotation.",
			status.HostedParent, newTag)
	}
	return fmt.Sprintf("Add the DS record of the new key %d at the registrar, and keep that of key %d. Confirm once it is published.",
		newTag, oldTag)
}

func disablingAdvice(status *api.DNSSECStatus) string {
	switch {
	case !status.Unconfirmed:
		return fmt.Sprintf("Signing stops after %s, and the keys are destroyed.", adviceTime(status.RetireAt))
	case status.HostedParent != "":
		return fmt.Sprintf("The zone stays signed until you confirm that the hosted parent %s has no DS record for it.", status.HostedParent)
	}
	return "The zone stays signed until you remove its DS records at the registrar, and confirm that."
}

func adviceTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }
