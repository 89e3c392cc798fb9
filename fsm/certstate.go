package fsm

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// renewalPauseMin keeps a CA that issues very short certificates from causing a busy loop.
const renewalPauseMin = 20 * time.Second

// CertificateStates is the table of api.CertificateState.
var CertificateStates = table[api.CertificateState](api.KindCertificateState,
	indexed("node", func(s *api.CertificateState) []string { return nameOrNone(s.Node) }),
	indexed("of", func(s *api.CertificateState) []string { return []string{s.CertificateKind() + "/" + s.Certificate} }))

func certificateService() service {
	return service{tables: []anyTable{ACMECertificates, ServiceCertificates, CertificateStates},
		transitions: []erasable{RenewACMECertificate, PrepareACMEOrder, FinishACMEOrder,
			RenewServiceCertificate, AssignServiceCertificate, ReportServiceCertificate, LogCertificate,
			UploadCertificate, DropUploadedCertificate},
		rules: map[string]any{
			api.KindACMECertificate:    rule[api.ACMECertificate](checkACMECertificate),
			api.KindServiceCertificate: rule[api.ServiceCertificate](checkServiceCertificate)}}
}

// CertificateStatesOf lists the states of an ACME or service certificate, ordered by node.
func CertificateStatesOf(r Reader, kind, name string) []*api.CertificateState {
	return slices.Collect(CertificateStates.By(r, "of", kind+"/"+name))
}

// CertificateName is the body of the commands that only name an ACME or service certificate.
type CertificateName struct {
	Name string `json:"name"`
}

func renewCommand[T any, P object[T]](t Table[T, P]) Command[CertificateName] {
	return transition(t.base.kind+".renew", t, func(tx *Tx, in CertificateName) (*T, *api.Error) {
		row := t.Get(tx, in.Name)
		if row == nil {
			return nil, t.base.conflict(in.Name, 0, 0)
		}
		requestRenewal(tx, t.base.kind, in.Name)
		return row, nil
	}).forUsers().from(2)
}

// requestRenewal makes a certificate due now, and supersedes the attempts that are running.
func requestRenewal(tx *Tx, kind, name string) {
	for _, have := range CertificateStatesOf(tx, kind, name) {
		s := *have
		s.Request, s.RenewAt, s.Challenges = tx.Index, time.Time{}, nil
		CertificateStates.put(tx, s)
	}
}

// requestedState returns a copy of the state that a report is about, unless the report is late.
func requestedState(tx *Tx, kind, key string, request uint64) (api.CertificateState, *api.Error) {
	s := CertificateStates.Get(tx, key)
	if s == nil || s.CertificateKind() != kind || s.Request != request {
		return api.CertificateState{}, api.Errorf(api.CodeConflict, "has changed since the attempt began").On(api.KindCertificateState, key)
	}
	return *s, nil
}

// CertificateResult is how an attempt ended. After a failed reload command it has both a certificate and a reason.
type CertificateResult struct {
	Serial   string    `json:"serial,omitzero"` // empty: the previous certificate stays
	NotAfter time.Time `json:"not_after,omitzero"`
	Reason   string    `json:"reason,omitzero"` // empty: success
}

// store records the result. The next attempt is after two thirds of the validity or, after a failure, after pause.
func (r CertificateResult) store(tx *Tx, s api.CertificateState, pause time.Duration) {
	s.Request, s.Challenges, s.Reason = tx.Index, nil, api.CleanText(r.Reason, api.TextLengthMax)
	if r.Serial != "" {
		s.Serial, s.NotAfter = api.CleanText(r.Serial, api.NameLengthMax), r.NotAfter.UTC()
	}
	if s.Failures++; r.Reason == "" {
		s.Failures, pause = 0, s.NotAfter.Sub(tx.Time)/3*2
	}
	s.RenewAt = tx.Time.Add(max(pause, renewalPauseMin))
	CertificateStates.put(tx, s)
}

// renewalBackoff doubles the first pause for each earlier failure.
func renewalBackoff(failures int, first, longest time.Duration) time.Duration {
	const doublingsMax = 16
	return min(first<<min(failures, doublingsMax), longest)
}
