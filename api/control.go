package api

import (
	"slices"
	"strings"
)

// controls are the requirements of six catalogues for which a record is
// evidence, by what it is about: ISO/IEC 27001:2022 (Annex A), PCI DSS 4.0.1, GDPR, HIPAA, SOC 2 and
// NIST SP 800-53 Rev. 5. They are no part of the record, so that the table may
// change without the chain of hashes.
var controls = map[string][]string{
	"account":       {"iso27001:A.5.16", "nist-800-53:AC-2", "pci-dss:10.2.1.5", "gdpr:32.4", "hipaa:164.308.a.4", "soc2:CC6.2"},
	"audit":         {"iso27001:A.8.15", "nist-800-53:AU-6", "pci-dss:10.2.1.3", "gdpr:5.2", "hipaa:164.312.b", "soc2:CC7.2"},
	"backup":        {"iso27001:A.8.13", "nist-800-53:CP-9", "gdpr:32.1.c", "hipaa:164.308.a.7.ii.A", "soc2:A1.2"},
	"change":        {"iso27001:A.8.32", "nist-800-53:CM-3", "gdpr:5.2", "hipaa:164.312.b", "soc2:CC8.1"},
	"credential":    {"iso27001:A.5.17", "nist-800-53:IA-5", "pci-dss:10.2.1.5", "gdpr:5.1.f", "hipaa:164.312.d", "soc2:CC6.1"},
	"made-or-gone":  {"pci-dss:10.2.1.7"},
	"privileged":    {"iso27001:A.8.2", "nist-800-53:AC-6", "pci-dss:10.2.1.2", "gdpr:32.4", "hipaa:164.312.a.1", "soc2:CC6.3"},
	"refused":       {"iso27001:A.5.15", "nist-800-53:AC-3", "pci-dss:10.2.1.4", "gdpr:5.1.f", "hipaa:164.312.a.1", "soc2:CC6.1"},
	"right":         {"iso27001:A.5.18", "nist-800-53:AC-3", "pci-dss:10.2.1.5", "gdpr:32.4", "hipaa:164.308.a.4", "soc2:CC6.3"},
	"secret":        {"iso27001:A.8.24", "nist-800-53:SC-12", "gdpr:32.1.a", "hipaa:164.312.a.2.iv", "soc2:CC6.1"},
	"session":       {"iso27001:A.8.5", "nist-800-53:IA-2", "gdpr:5.1.f", "hipaa:164.312.d", "soc2:CC6.1"},
	"session-ended": {"iso27001:A.8.5", "nist-800-53:AC-12", "gdpr:5.1.f", "hipaa:164.312.a.1", "soc2:CC6.1"},
}

// Controls lists every control of which a record may be evidence, in order.
func Controls() []string {
	var out []string
	for _, list := range controls {
		out = append(out, list...)
	}
	return tidy(out)
}

func tidy(list []string) []string {
	slices.Sort(list)
	return slices.Compact(list)
}

// Controls are the controls of known catalogues for which the record is
// evidence, as CATALOGUE:NUMBER, in order. What the cluster did by itself is
// evidence for none, unless it is about the audit or a backup.
func (r *Record) Controls() []string {
	if r.Access != nil {
		var out []string
		for i := range r.Access.Items {
			out = append(out, r.Access.Items[i].Controls()...)
		}
		if len(r.Access.Strangers) > 0 {
			out = append(out, controls["refused"]...)
		}
		return tidy(out)
	}
	kind, verb, _ := strings.Cut(r.Op, ".")
	person := strings.HasPrefix(r.By, "user:") || strings.HasPrefix(r.By, "key:")
	subject := subjectOf(kind, verb)
	var out []string
	if slices.ContainsFunc(r.Changes, func(c Change) bool { return c.Kind == KindBackup || c.Kind == KindBackupPolicy }) {
		out = append(out, controls["backup"]...)
	}
	if !person && (subject == "change" || subject == "session-ended") {
		return tidy(out)
	}
	out = append(out, controls[subject]...)
	if r.Code == CodeForbidden || r.Code == CodeUnauthenticated {
		out = append(out, controls["refused"]...)
	}
	for i := range r.Changes { // an apply may be about anything
		c := &r.Changes[i]
		switch about := subjectOf(c.Kind, ""); {
		case about == "account" || about == "credential" || about == "right" || about == "secret":
			out = append(out, controls[about]...)
		case about == "change" && subject == "change" && c.Action() != "update":
			out = append(out, controls["made-or-gone"]...)
		}
	}
	return tidy(out)
}

func subjectOf(kind, verb string) string {
	switch kind {
	case KindUser, KindAPIKey, KindToken:
		return "account"
	case "credential", KindFactor, KindCertificate:
		return "credential"
	case KindRole, KindOIDC, KindLDAP:
		return "right"
	case KindSession:
		if strings.HasPrefix(verb, "end") || verb == "trim" {
			return "session-ended"
		}
		return "session"
	case KindSecret, "seal":
		return "secret"
	case "checkpoint":
		return "audit"
	}
	return "change"
}

// kindJournal is the kind of requests about the journal.
const kindJournal = "journal"

// Controls are the controls for which the request is evidence.
func (a *Access) Controls() []string {
	var out []string
	if a.Code != "" {
		out = append(out, controls["refused"]...)
	}
	switch {
	case a.Kind == kindJournal || a.Verb == "verify":
		out = append(out, controls["audit"]...)
	case a.Verb == "backup" || a.Verb == "restore":
		out = append(out, controls["backup"]...)
	case a.Kind == KindSecret:
		out = append(out, controls["secret"]...)
	case a.Code == "":
		out = append(out, controls["privileged"]...)
	}
	return tidy(out)
}
