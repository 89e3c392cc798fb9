package httpd

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

type noticesInput struct {
	ReadOptions
	Limit int `query:"limit" minimum:"1" maximum:"200" default:"50" doc:"maximum number of notifications"`
}

type noticesReadBody struct {
	Index uint64 `json:"index" doc:"mark notifications up to this index as read"`
}

func (s *Server) registerNotices() error {
	right := func(v authz.Verb) authz.Right {
		return authz.Right{Verb: v, Kind: api.KindUser, Scope: authz.ScopeSelf}
	}
	return errors.Join(
		handle(s, route{method: http.MethodGet, path: "/v1/notifications", right: right(authz.Read), answer: api.Notices{},
			summary: "List your notifications",
			about: "Covers your tasks, VMs whose node failed, node status, pools that are filling up, permission changes, and expiring " +
				"keys and certificates. Lists the newest first, and only for objects that you may see. With index, the request blocks until " +
				"there is a new notification."}, (*exchange).notices),
		handle(s, route{method: http.MethodPost, path: "/v1/notifications/read", right: right(authz.Update), change: true, body: noticesReadBody{}, bytes: VerbBytesMax,
			status: http.StatusNoContent, summary: "Mark notifications as read",
			about: "Marks all notifications up to an index. They cannot be marked as unread again."}, (*exchange).readNotices))
}

func (x *exchange) notices(in *noticesInput) error {
	r, err := x.noticeReader()
	if err != nil {
		return err
	}
	since := time.Time{}
	if in.Index != 0 {
		if since, err = x.changeTime(in.Index); err != nil {
			return err
		}
	}
	var failed error
	view, err := x.read(in.ReadOptions, subject{moved: func(_ *fsm.View, index uint64) (bool, bool) {
		var news bool
		news, failed = r.newer(index, since)
		return news || failed != nil, true
	}})
	if err = errors.Join(err, failed); err != nil {
		return err
	}
	out, err := r.all(view)
	if err != nil {
		return err
	}
	x.index(out.Index)
	out.Items = out.Items[:min(len(out.Items), in.Limit)]
	return x.answer(http.StatusOK, out)
}

func (x *exchange) readNotices(in *clusterCreateInput) error {
	var body noticesReadBody
	if err := x.decode(&body); err != nil {
		return err
	}
	if body.Index == 0 {
		return api.Invalid("index", "is required").Allow("the index returned with the notifications that you read")
	}
	if x.lesser() {
		return api.Errorf(api.CodeForbidden,
			"the key has fewer permissions than its owner %s and cannot see all notifications that would be marked", x.who.owner.name).
			On(api.KindAPIKey, x.who.name).
			Do("sign in as %s, or use a key without an owner", x.who.owner.name)
	}
	at, err := x.changeTime(body.Index)
	if err != nil {
		return err
	}
	entry := fsm.SetPreferences.Entry(fsm.PreferencesSet{Of: x.self(), Read: &api.NoticeMark{Index: body.Index, Time: at}})
	if in.Plan {
		return x.planNoted([]api.Note{plannote.Info("account", "your notifications up to this index would be marked as read")}, entry)
	}
	return x.change(false, entry, x.nothing)
}

// lesser reports whether the caller is a key that may less than whom it belongs to:
// it lacks a role, or a tenant.
func (x *exchange) lesser() bool {
	if x.who.owner == nil {
		return false
	}
	user := fsm.Users.Get(x.s.cfg.Cluster.State().Read(), x.who.owner.name)
	if user == nil || len(x.who.tenants) > 0 && (len(user.Tenants) == 0 || len(without(user.Tenants, x.who.tenants)) > 0) {
		return true
	}
	return !x.who.has(api.RoleAdmin) && len(without(user.Roles, x.who.roles)) > 0
}

// changeTime is the time of the last change up to an index. What time brings is
// new after an index if it came later than that: all nodes agree on it.
func (x *exchange) changeTime(index uint64) (time.Time, error) {
	records, err := x.s.cfg.Journal.Find(x.ctx(), "", index+1, 1)
	if err != nil || len(records) == 0 {
		return time.Time{}, err
	}
	return records[0].Time, nil
}

// noticeReader shows the book to one caller.
type noticeReader struct {
	x    *exchange
	mine map[string]bool // principals whose notices are the caller's
	less bool            // of the owner's rights, only those of the key itself are told
}

func (x *exchange) noticeReader() (*noticeReader, error) {
	r := &noticeReader{x: x, mine: map[string]bool{x.self(): true, x.who.by: true}, less: x.lesser()}
	name := x.who.name
	if x.who.owner != nil {
		name = x.who.owner.name
	}
	if x.who.key == nil || x.who.owner != nil {
		for k := range fsm.APIKeys.By(x.s.cfg.Cluster.State().Read(), "owner", name) {
			r.mine[fsm.KeyPrincipal(k.Name)] = true
		}
	}
	return r, nil
}

// newer reports whether there is something after an index, or after the time of
// the last change up to it.
func (r *noticeReader) newer(index uint64, since time.Time) (bool, error) {
	own := fsm.Preferences.Get(r.x.s.cfg.Cluster.State().Read(), r.x.self())
	if own != nil && own.Read != nil && own.Modified > index { // another window may have marked some as read
		return true, nil
	}
	b, leave, err := r.x.openNotices()
	if err != nil {
		return false, err
	}
	defer leave()
	for _, n := range slices.Backward(b.told) {
		if n.Index <= index {
			break
		}
		if r.sees(n) {
			return true, nil
		}
	}
	return slices.ContainsFunc(b.ending, func(n *told) bool { return n.Time.After(since) && !n.Time.After(b.clock) && r.sees(n) }), nil
}

// all is what the caller sees.
func (r *noticeReader) all(view *fsm.View) (*api.Notices, error) {
	mark := &api.NoticeMark{}
	if own := fsm.Preferences.Get(view, r.x.self()); own != nil && own.Read != nil {
		mark = own.Read
	}
	b, leave, err := r.x.openNotices()
	if err != nil {
		return nil, err
	}
	defer leave()
	out := &api.Notices{Items: []api.Notice{}, Index: b.at}
	add := func(n *told, unread bool) {
		if !r.sees(n) {
			return
		}
		shown := n.Notice
		if failure := service.Filter(r.x.stillSees).Refusal(n.failure); failure != nil {
			shown.Text += ": " + failure.Message
			shown.Next = cmp.Or(failure.Next, shown.Next)
		}
		if shown.Unread = unread; unread {
			out.Unread++
		}
		out.Items = append(out.Items, shown)
	}
	for _, n := range b.told {
		add(n, n.Index > mark.Index)
	}
	for _, n := range b.ending {
		if !n.Time.After(b.clock) {
			add(n, n.Time.After(mark.Time))
		}
	}
	slices.SortStableFunc(out.Items, func(a, b api.Notice) int { return b.Time.Compare(a.Time) })
	return out, nil
}

// sees reports whether a notice is for the caller, who may still read what it is
// about.
func (r *noticeReader) sees(n *told) bool {
	x := r.x
	if n.boundOnly && !x.bounded() {
		return false
	}
	if n.to != "" && !r.mine[n.to] && !n.public || n.role != "" && !x.who.has(n.role) {
		return false
	}
	if r.less && n.own && r.mine[n.to] && (n.Kind != api.KindAPIKey || n.Object != x.who.name) {
		return false
	}
	if n.own && (n.role != "" || r.mine[n.to]) {
		return true
	}
	if x.bounded() && x.s.isMember(n.Kind) {
		return x.seesMember(x.s.resources[n.Kind], x.s.cfg.Cluster.State().Read(), n.Object)
	}
	return x.maySee(n.Kind, n.tenant) || x.allowed(authz.Read, n.Kind, n.tenant, nameOfKey(n.Object)) == nil
}
