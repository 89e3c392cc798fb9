// Package journald reads pages of a host's systemd journal with journalctl. That needs only the journal's files, so it works inside
// the agent's sandbox, and without host commands.
package journald

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
	"github.com/debvisor/debvisor/plugins"
)

// Timeout limits one run of journalctl. Clients of the API give up after 10 seconds.
const Timeout = 7 * time.Second

// AgentLogAdvice is the next step on a node without a journal.
const AgentLogAdvice = "read the agent's own log instead"

const (
	outputBytesMax = 32 << 20 // journalctl omits fields above 4 KiB, so a page stays far below this
	priorityInfo   = 6
	omitted        = "(journalctl on the host shows this message, which is too long for this page)"
)

// sources has the only matches that a request can choose. A unit includes systemd's messages about it.
var sources = map[string][]string{
	"debvisor": {"--unit=debvisor.service", "--unit=debvisor-supervisor.service"},
	"libvirt": {"--unit=libvirtd.service", "--unit=virtqemud.service", "--unit=virtxend.service", "--unit=virtlogd.service",
		"--unit=virtlockd.service", "--unit=libvirt-guests.service"},
	"kernel": {"_TRANSPORT=kernel"},
}

var (
	boots  = map[string]string{"current": "--boot=0", "previous": "--boot=-1"}
	cursor = lazy.Regexp(`^s=[0-9a-f]{32}(;[a-z]=[0-9a-f]{1,32}){1,8}$`)
)

// Host is the journal of this machine.
type Host struct {
	Program string // path of journalctl
	RunDir  string // exists if journald runs
}

// Read returns one page. Its errors are *api.Error.
func (h Host) Read(ctx context.Context, q api.JournalQuery) (api.NodeJournal, error) {
	args, err := arguments(q)
	if err != nil {
		return api.NodeJournal{}, err
	}
	for _, path := range []string{h.Program, h.RunDir} {
		if _, err := os.Stat(path); err != nil {
			return api.NodeJournal{}, api.Errorf(api.CodeConflict, "does not run systemd-journald").Do(AgentLogAdvice)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	output := &plugins.Beginning{Room: outputBytesMax}
	err = plugins.StreamProgram(ctx, Timeout, output, h.Program, args...)
	complaint := strings.TrimRight(plugins.Complaint(err), ". ")
	switch {
	case err == nil:
		return Parse(output.Bytes(), q.Tail), nil
	case ctx.Err() != nil:
		return api.NodeJournal{}, api.Errorf(api.CodeUnavailable, "did not search its journal within %s", Timeout).
			Do("retry, or run journalctl on the host")
	case q.Boot == "previous":
		return api.NodeJournal{}, api.Errorf(api.CodeConflict, "cannot show its previous boot: %s", complaint).
			Do("a host keeps the journal of earlier boots only if /var/log/journal exists")
	}
	return api.NodeJournal{}, api.Errorf(api.CodeUnavailable, "cannot read its journal: %s", complaint).
		Do("run journalctl on the host")
}

// arguments ask for one more line than the page holds. Its cursor begins the next page.
func arguments(q api.JournalQuery) ([]string, error) {
	switch {
	case sources[q.Source] == nil:
		return nil, api.Invalid("source", "invalid value %.32q", q.Source).Allow("debvisor, libvirt or kernel")
	case boots[q.Boot] == "":
		return nil, api.Invalid("boot", "invalid value %.32q", q.Boot).Allow("current or previous")
	case q.Tail < 1 || q.Tail > api.JournalLinesMax:
		return nil, api.Invalid("tail", "invalid value %d", q.Tail).Allow("1 to %d", api.JournalLinesMax)
	case q.Before != "" && !cursor().MatchString(q.Before):
		return nil, api.Invalid("before", "invalid value %.32q", q.Before).Allow("the cursor of a newer page")
	}
	args := []string{"--no-pager", "--quiet", "--reverse", "--output=json", "--output-fields=MESSAGE,PRIORITY,SYSLOG_IDENTIFIER",
		"--lines=" + strconv.Itoa(q.Tail+1), boots[q.Boot]}
	if q.Before != "" {
		args = append(args, "--cursor="+q.Before)
	}
	return append(args, sources[q.Source]...), nil
}

// field is a value in journalctl's JSON: a string, an array of bytes if it is not printable, or null if it is too long.
type field string

func (f *field) UnmarshalJSON(raw []byte) error {
	var text string
	var binary []byte
	switch {
	case string(raw) == "null":
		*f = omitted
	case json.Unmarshal(raw, &text) == nil:
		*f = field(text)
	case json.Unmarshal(raw, &binary) == nil:
		*f = field(binary)
	default: // the entry has the field several times
		*f = field(raw)
	}
	return nil
}

// Parse turns journalctl's JSON, newest entry first, into a page of at most that many lines.
func Parse(output []byte, lines int) api.NodeJournal {
	page := api.NodeJournal{Lines: []api.JournalLine{}}
	for raw := range bytes.Lines(output) {
		var entry struct {
			Cursor   string `json:"__CURSOR"`
			Micros   int64  `json:"__REALTIME_TIMESTAMP,string"`
			Program  field  `json:"SYSLOG_IDENTIFIER"`
			Priority field  `json:"PRIORITY"`
			Message  field  `json:"MESSAGE"`
		}
		if json.Unmarshal(raw, &entry) != nil {
			continue
		}
		if len(page.Lines) == lines {
			page.Older = entry.Cursor
			break
		}
		priority, err := strconv.Atoi(string(entry.Priority))
		if err != nil {
			priority = priorityInfo
		}
		page.Lines = append(page.Lines, api.JournalLine{Time: time.UnixMicro(entry.Micros).UTC(), Priority: priority,
			Program: api.CleanText(string(entry.Program), api.NameLengthMax),
			Message: api.CleanText(string(entry.Message), api.JournalMessageBytesMax)})
	}
	slices.Reverse(page.Lines)
	return page
}
