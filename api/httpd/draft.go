package httpd

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// draft is what a request makes of an object, as far as rules speak of it: they look at
// the labels that it gets as well as at those that it has. A nil one leaves the object
// its labels.
type draft struct {
	makes  bool              // there is no such object yet
	unread bool              // the body is yet to be read: whoever asks so asks again
	labels map[string]string // that the object gets
}

// unreadDraft is what a request makes whose body may still say anything.
func unreadDraft() *draft { return &draft{makes: true, unread: true} }

// draftOf is what a put makes of an object.
func draftOf(m *api.Meta) *draft {
	return &draft{makes: storing(m.Modified) == authz.Create, labels: m.Labels}
}

// about is a question about an object as it is stored, and as the draft makes it.
func (x *exchange) about(verb authz.Verb, kind, tenant, name string, d *draft) authz.Request {
	q := x.question(verb, kind, tenant, name)
	if d != nil && d.makes {
		q.Labels, q.Draft = d.labels, d.unread
		return q
	}
	if res, ok := x.s.resources[kind]; ok && name != "" {
		if kind == api.KindImage && verb == authz.Read { // looked up in any case, so that timing does not reveal a hidden image
			if shared := fsm.ImageFor(x.s.cfg.Cluster.State().Read(), "", name); shared != nil {
				q.Labels = shared.Labels
			}
		}
		if head := res.head(x.s.cfg.Cluster.State().Read(), res.kind().Key(tenant, name)); head != nil {
			q.Labels = head.Labels
		}
		if vm := x.renamed[api.Key(tenant, name)]; vm != nil && kind == api.KindVM && verb == authz.Update {
			q.Labels = vm.Labels
		}
	}
	if d == nil {
		return q
	}
	if q.NewLabels = d.labels; q.NewLabels == nil {
		q.NewLabels = map[string]string{}
	}
	return q
}

// onlyLabelled reports whether the labels alone stand against making an object. That says
// nothing of what is there, so the caller is told.
func (x *exchange) onlyLabelled(r *rules, q authz.Request, d *draft) bool {
	if d == nil || !d.makes || d.unread {
		return false
	}
	q.Labels, q.Draft = nil, true
	return x.judge(r, &q).Allowed
}

// labelsToTell are the labels that a refused object was to get, as far as a rule asks for
// them: so the journal has no text in them that no administrator wrote. Nil where they
// decide nothing.
func (x *exchange) labelsToTell(refused *denial) map[string]string {
	d := refused.gets
	if d == nil || d.unread {
		return nil
	}
	r, err := x.rules()
	if err != nil {
		return nil
	}
	gets := r.Asked(d.labels)
	if len(gets) == 0 && (d.makes || len(r.Asked(refused.request.Labels)) == 0) {
		return nil
	}
	return gets
}

// withLabels completes a question of the past with the labels that the object was to get,
// and has now where the caller sees it.
func (x *exchange) withLabels(q *authz.Request, gets map[string]string) {
	var has map[string]string
	res, ok := x.s.resources[q.Kind]
	if read, err := x.decide(authz.Read, q.Kind, q.Tenant, q.Name); ok && q.Name != "" && err == nil && read.Allowed {
		if head := res.head(x.s.cfg.Cluster.State().Read(), res.kind().Key(q.Tenant, q.Name)); head != nil {
			has = head.Labels
		}
	}
	if q.Verb == authz.Create || has == nil && gets != nil {
		q.Labels = gets
		return
	}
	q.Labels, q.NewLabels = has, gets
}

// hear waits for a revision that this node has not heard of, so that the rules are asked
// about the object that Apply will find. Once is enough: whoever sent the request can have
// seen no revision that is made later.
func (x *exchange) hear(revision uint64) (*fsm.View, error) {
	view := x.s.cfg.Cluster.State().Read()
	if revision <= view.Index() || x.abreast {
		return view, nil
	}
	view, err := x.barrier(ReadOptions{})
	x.abreast = err == nil
	return view, err
}

// hearOf is hear for a change that may name no revision: it is about the object as it is.
func (x *exchange) hearOf(revision uint64) error {
	if revision == 0 {
		_, err := x.barrier(ReadOptions{})
		return err
	}
	_, err := x.hear(revision)
	return err
}
