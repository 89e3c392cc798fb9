package api

import "time"

// What notices tell.
const (
	NoticeTaskDone       = "task.done"
	NoticeTaskFailed     = "task.failed"
	NoticeVMLostHost     = "vm.lost_host"
	NoticeVMRecovered    = "vm.recovered"
	NoticeNodeLost       = "node.lost"
	NoticeNodeBack       = "node.back"
	NoticePoolFilling    = "pool.filling"
	NoticeTrashEvicted   = "trash.evicted"
	NoticeJobFailed      = "job.failed"
	NoticeJobMissed      = "job.missed"
	NoticeBackupFailed   = "backup.failed"
	NoticeKeyEnds        = "api_key.ends"
	NoticeSignInDue      = "user.sign_in_due"
	NoticeCertificateEnd = "certificate.ends"
	NoticeRights         = "rights.changed"
)

// How much a notice matters.
const (
	NoticeInfo    = "info"
	NoticeWarning = "warning" // somebody should act soon
	NoticeError   = "error"   // something did not work
)

// Bounds of notices.
const (
	NoticeRecordsMax = 50_000 // newest changes of the cluster that notices tell of
	NoticesPerCaller = 200    // newest that are kept of what one caller did, and of what happened in one tenant
	NoticesShown     = 50     // unless whoever asks says otherwise
)

// Notice tells somebody what became of something that concerns them. It is made
// from the journal whenever somebody asks, and stored nowhere.
type Notice struct {
	Index  uint64    `json:"index,omitzero"` // of the change that it tells of; absent for what time brings, such as a key that ends
	Time   time.Time `json:"time"`
	Event  string    `json:"event"`           // as task.failed
	Code   string    `json:"code,omitzero"`   // of the condition that it reports, e.g. node_down
	Level  string    `json:"level"`           // info, warning or error
	Kind   string    `json:"kind"`            // of what it is about
	Object string    `json:"object,omitzero"` // its key
	Task   string    `json:"task,omitzero"`   // that ended
	Text   string    `json:"text"`            // one sentence
	Next   string    `json:"next,omitzero"`   // what to do about it
	Unread bool      `json:"unread,omitzero"`
}

// Notices is what concerns a caller, newest first.
type Notices struct {
	Items  []Notice `json:"items"`
	Unread int      `json:"unread"` // of all that are kept, not only of those shown
	Index  uint64   `json:"index"`  // of the state that was read: what to mark as read up to, and to wait after
}

// NoticeMark is up to where somebody has read notices.
type NoticeMark struct {
	Index uint64    `json:"index"`
	Time  time.Time `json:"time"` // of the last change up to there
}
