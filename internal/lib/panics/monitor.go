package panics

import (
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	logEvery  = time.Minute // for each function, because a client may be able to repeat a panic
	framesMax = 64
	module    = "github.com/debvisor/debvisor/"
)

// Monitor logs and counts the contained panics of one node.
type Monitor struct {
	log hclog.Logger

	mu       sync.Mutex // guards below
	report   Report
	loggedAt map[string]time.Time // by function
}

// Report describes the panics since the process started.
type Report struct {
	Count    int       `json:"count"`
	Function string    `json:"function"` // of the last one
	At       time.Time `json:"at"`
}

// New returns a Monitor that writes stack traces to log.
func New(log hclog.Logger) *Monitor { return &Monitor{log: log, loggedAt: map[string]time.Time{}} }

// Report is zero for a nil Monitor.
func (m *Monitor) Report() Report {
	if m == nil {
		return Report{}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.report
}

// Note takes the result of recover, and reports whether it is a panic. A nil Monitor records nothing.
func (m *Monitor) Note(cause any) bool {
	if _, ok := cause.(fatal); ok {
		panic(cause)
	}
	if m == nil || cause == nil {
		return cause != nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	function := origin()
	m.report = Report{Count: m.report.Count + 1, Function: function, At: time.Now()}
	if time.Since(m.loggedAt[function]) >= logEvery {
		m.loggedAt[function] = time.Now()
		m.log.Error("a service panicked", "function", function, "panic", cause, "stack", string(debug.Stack()))
	}
	return true
}

// origin names the innermost function of this module that was running when the current panic began.
func origin() string {
	var callers [framesMax]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	belowPanic := false
	for {
		frame, more := frames.Next()
		if name, ours := strings.CutPrefix(frame.Function, module); ours && belowPanic {
			return name
		}
		if !more {
			return "a library"
		}
		belowPanic = belowPanic || frame.Function == "runtime.gopanic"
	}
}
