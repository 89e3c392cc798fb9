package httpd

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// told is a notice, and whom it is for.
type told struct {
	api.Notice
	tenant string // of the object; empty: it belongs to none
	to     string // principal; empty: whoever may read the object
	public bool   // whoever may read the object, too
	role   string // only whoever has this role; empty: it does not matter
	own    bool   // it is about the caller's own rights, which are always theirs to see
	number int    // of the change, as the book counts them
	gone   string // instead of all that: an audience whose notices end here

	failure *api.Error // of a task; it is filtered for each reader, and completes the text

	boundOnly bool // only for users who are limited to tenants, since they cannot read the alert itself
}

// audience are those who share a bound on what is kept.
func (n *told) audience() string {
	if n.to != "" {
		return n.to
	}
	return audienceOfTenant(n.tenant)
}

func audienceOfTenant(tenant string) string { return "tenant:" + tenant }

// noticeBook is what the newest api.NoticeRecordsMax changes in the journal
// tell. Every node has the same journal, and so the same book. Whoever reads it
// brings it up to date first.
type noticeBook struct {
	turn    chan struct{} // whoever holds it has the rest for itself
	at      uint64        // index of the last change that was read; 0: none was
	clock   time.Time     // of that change
	numbers int           // that changes were given
	told    []*told       // oldest first
	kept    map[string]int

	ending  []*told           // keys and certificates that end, some of them later than the clock says
	changed []<-chan struct{} // one closes when there may be others
}

func newNoticeBook() *noticeBook {
	return &noticeBook{turn: make(chan struct{}, 1), kept: map[string]int{}}
}

// openNotices brings the book up to date. Nobody else reads it until leave is called.
func (x *exchange) openNotices() (b *noticeBook, leave func(), err error) {
	b = x.s.noticed
	select {
	case b.turn <- struct{}{}:
	case <-x.ctx().Done():
		return nil, nil, x.ctx().Err()
	}
	leave = func() { <-b.turn }
	if err := x.updateNotices(b); err != nil {
		leave()
		return nil, nil, err
	}
	return b, leave, nil
}

func (x *exchange) updateNotices(b *noticeBook) error {
	view := x.s.cfg.Cluster.State().Read()
	if _, recent := x.s.cfg.Cluster.State().Recent(b.at, 1); b.at == 0 || !recent && view.Index()-b.at > api.NoticeRecordsMax {
		if err := x.beginNotices(b, view); err != nil {
			return err
		}
	}
	for {
		records, err := x.recordsAfter(b.at)
		if err != nil {
			return err
		}
		if len(records) == 0 {
			break
		}
		for _, r := range records {
			b.numbers++
			b.at, b.clock = r.Index, r.Time
			for _, n := range tell(r, view) {
				n.number = b.numbers
				b.add(n)
			}
		}
		b.forget()
	}
	b.end(view)
	return nil
}

// noticePageMax is how many records are read at a time: one may be as large as an
// entry of the log.
const noticePageMax = 64

// beginNotices reads the newest part of the journal backwards, a page at a time.
func (x *exchange) beginNotices(b *noticeBook, view *fsm.View) error {
	fresh, before := newNoticeBook(), uint64(0)
	var found []*told // newest first
	for n := 0; n < api.NoticeRecordsMax; {
		records, err := x.s.cfg.Journal.Find(x.ctx(), "", before, min(noticePageMax, api.NoticeRecordsMax-n))
		if err != nil {
			return err
		}
		if len(records) == 0 {
			break
		}
		if n == 0 {
			fresh.at, fresh.clock = records[0].Index, records[0].Time
		}
		for i := range records {
			of := tell(&records[i], view)
			for _, t := range slices.Backward(of) {
				t.number = -n
				found = append(found, t)
			}
			n++
		}
		before = records[len(records)-1].Index
	}
	b.at, b.clock, b.numbers, b.told, b.kept = fresh.at, fresh.clock, 0, nil, fresh.kept
	for _, t := range slices.Backward(found) {
		b.add(t)
	}
	return nil
}

// noticeAgain is for how long the same is not told again: a pool that several
// nodes share fills up on all of them.
const noticeAgain = time.Hour

func (b *noticeBook) add(n *told) {
	if n.gone != "" {
		if b.kept[n.gone] > 0 {
			b.told = slices.DeleteFunc(b.told, func(o *told) bool { return o.audience() == n.gone })
			delete(b.kept, n.gone)
		}
		return
	}
	if n.Event == api.NoticePoolFilling && b.toldLately(n) {
		return
	}
	who := n.audience()
	if b.kept[who] == api.NoticesPerCaller {
		oldest := slices.IndexFunc(b.told, func(o *told) bool { return o.audience() == who })
		b.told = slices.Delete(b.told, oldest, oldest+1)
		b.kept[who]--
	}
	b.kept[who]++
	b.told = append(b.told, n)
}

func (b *noticeBook) toldLately(n *told) bool {
	for _, o := range slices.Backward(b.told) {
		if n.Time.Sub(o.Time) > noticeAgain {
			break
		}
		if o.Event == n.Event && o.Object == n.Object && o.Text == n.Text && errorText(o.failure) == errorText(n.failure) {
			return true
		}
	}
	return false
}

// forget drops what is older than the newest changes.
func (b *noticeBook) forget() {
	old := 0
	for ; old < len(b.told) && b.told[old].number <= b.numbers-api.NoticeRecordsMax; old++ {
		who := b.told[old].audience()
		if b.kept[who]--; b.kept[who] == 0 {
			delete(b.kept, who)
		}
	}
	b.told = slices.Delete(b.told, 0, old)
}

// end finds the keys and certificates that end, when there may be others.
func (b *noticeBook) end(view *fsm.View) {
	if len(b.changed) > 0 && !slices.ContainsFunc(b.changed, closed) {
		return
	}
	b.changed = []<-chan struct{}{fsm.APIKeys.Watch(view), fsm.Certificates.Watch(view), fsm.RemovedNodes.Watch(view),
		fsm.WatchSignIns(view)}
	b.ending = slices.Concat(endingKeys(view), endingCertificates(view), dueSignIns(view))
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
