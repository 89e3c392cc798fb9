package health_test

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func (w *world) renewNode3() {
	w.do(fsm.RecordCertificate.Entry(api.Certificate{Meta: named(fmt.Sprint("c", w.now.Unix())), Role: api.CertificateNode, Node: "node3",
		Subject: uuid(3), NotAfter: w.now.Add(30 * day)}))
}

func (w *world) uploadCertificate() {
	w.do(fsm.UploadCertificate.Entry(fsm.UploadedCertificate{Names: []string{"www.test"}, NotAfter: w.now.Add(23 * day),
		Pair: fsm.Sealed{Ciphertext: []byte("sealed"), DataKey: []byte("key"), KeyID: "k1"}}))
}

// endRenewals reports a result for every ACME and service certificate. Without a reason, they were issued.
func (w *world) endRenewals(reason string) {
	result := fsm.CertificateResult{Reason: reason}
	if reason == "" {
		result = fsm.CertificateResult{Serial: "1f", NotAfter: w.now.Add(30 * day)}
	}
	for s := range fsm.CertificateStates.All(w.view()) {
		if s.Node == "" {
			w.do(fsm.FinishACMEOrder.Entry(fsm.ACMEResult{Name: s.Certificate, Request: s.Request, Result: result,
				Pair: fsm.Sealed{Ciphertext: []byte("sealed"), DataKey: []byte("key"), KeyID: "k1"}}))
		} else {
			w.do(fsm.ReportServiceCertificate.Entry(fsm.ServiceCertificateReport{Name: s.Certificate, Node: s.Node, Epoch: w.epoch(s.Node),
				Request: s.Request, Result: result}))
		}
	}
}

func certificatePromises() []promise {
	issue := func(w *world) { w.endRenewals("") }
	faults := func(renew string) []fault {
		return []fault{
			{"refused", func(w *world) { w.endRenewals("refused") }, agreeing("Fix the cause").run(renew).then(issue)},
			{"never attempted", func(w *world) { w.pass(28*day, day) }, run(renew).then(issue)},
			{"expired", func(w *world) { w.pass(31*day, day) }, run(renew).then(issue)},
		}
	}
	renewNode := run("node renew node3").then(forTask(api.TaskRenew, (*world).renewNode3))
	acme := faults("acme-cert renew panel")
	own := faults("service-cert renew ldap")
	return []promise{
		{kind: api.KindNode, name: "node3", code: api.EventCertificateExpiring, setUp: (*world).renewNode3, faults: []fault{
			{"not renewed", func(w *world) { w.pass(26*day, day) }, renewNode},
			onHost("for browsers", fixHost("Replace"), func(h *service.HostReport) { h.CertificateEnd = h.At.Add(10 * day) })}},
		{kind: authz.KindCluster, name: "here", code: api.EventCertificateExpiring, setUp: (*world).uploadCertificate, faults: []fault{
			{"expires soon", func(w *world) { w.pass(10*day, day) }, byHand("certificate upload", (*world).uploadCertificate)},
			{"expired", func(w *world) { w.pass(24*day, day) }, byHand("certificate upload", (*world).uploadCertificate)}}},
		{kind: api.KindACMECertificate, name: "panel", code: api.EventCertificateFailed, faults: acme, setUp: func(w *world) {
			w.must(fsm.ACMECertificates.Put(&api.ACMECertificate{Meta: named("panel"), Names: []string{"www.test"},
				Directory: "https://ca.test/directory", AcceptTerms: true}))
			issue(w)
		}},
		{kind: api.KindServiceCertificate, name: "ldap", code: api.EventCertificateFailed, faults: own, setUp: func(w *world) {
			w.must(fsm.ServiceCertificates.Put(&api.ServiceCertificate{Meta: named("ldap"), Names: []string{"{node}.test"}, Directory: "/etc/tls"}))
			issue(w)
		}},
	}
}
