package loglevel

import (
	"io"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/api"
)

// recent passes a log on, and keeps its last api.NodeLogLinesMax entries.
type recent struct {
	next  io.Writer
	mu    sync.Mutex
	lines []string
}

// Write takes one whole entry, as hclog writes them.
func (r *recent) Write(p []byte) (int, error) {
	r.mu.Lock()
	line := api.CleanText(strings.TrimSpace(string(p[:min(len(p), api.TextLengthMax)])), api.TextLengthMax)
	r.lines = append(r.lines[max(0, len(r.lines)+1-api.NodeLogLinesMax):], line)
	r.mu.Unlock()
	return r.next.Write(p)
}

// Recent returns up to n of the latest entries, oldest first.
func (l *Logger) Recent(n int) []string {
	l.recent.mu.Lock()
	defer l.recent.mu.Unlock()
	return append([]string{}, l.recent.lines[len(l.recent.lines)-min(max(n, 0), len(l.recent.lines)):]...)
}
