package journald_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/telemetry/journald"
)

const (
	cursor = "s=0123456789abcdef0123456789abcdef;i=1f;b=0123456789abcdef0123456789abcdef;m=2;t=3;x=4"
	output = `{"__REALTIME_TIMESTAMP":"4000000","MESSAGE":"<b>newest</b>","PRIORITY":"3","SYSLOG_IDENTIFIER":"libvirtd"}
{"__REALTIME_TIMESTAMP":"3000000","MESSAGE":[27,91,50,74,10,111,107]}
{"__REALTIME_TIMESTAMP":"2000000","MESSAGE":null}
{"__REALTIME_TIMESTAMP":"1000000","MESSAGE":"oldest","__CURSOR":"` + cursor + `"}
`
)

// fake is a host whose journalctl saves its arguments, and then runs a script.
func fake(t *testing.T, script string) journald.Host {
	h := journald.Host{RunDir: t.TempDir()}
	h.Program = filepath.Join(h.RunDir, "journalctl")
	if err := os.WriteFile(h.Program, []byte("#!/bin/sh\necho \"$*\" >\"$0.args\"\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
	return h
}

func TestAPageHasCleanLinesAndTheCursorOfTheNext(t *testing.T) {
	h := fake(t, "cat <<'END'\n"+output+"END")
	page, err := h.Read(t.Context(), api.JournalQuery{Source: "kernel", Boot: "previous", Before: cursor, Tail: 3})
	if err != nil || len(page.Lines) != 3 || page.Older != cursor {
		t.Fatalf("got %+v, %v", page, err)
	}
	long, binary, newest := page.Lines[0], page.Lines[1], page.Lines[2]
	if long.Message == "" || binary.Message != " [2J ok" || newest.Message != "<b>newest</b>" || newest.Priority != 3 {
		t.Errorf("got %+v", page.Lines)
	}
	args, err := os.ReadFile(h.Program + ".args")
	if err != nil || !strings.HasSuffix(string(args), "--lines=4 --boot=-1 --cursor="+cursor+" _TRANSPORT=kernel\n") {
		t.Errorf("got %s, %v", args, err)
	}
	if last := journald.Parse([]byte(output), 4); last.Older != "" || last.Lines[0].Time.Unix() != 1 {
		t.Errorf("the last page is %+v", last)
	}
}

func TestABadQueryRunsNothing(t *testing.T) {
	h := fake(t, "")
	for field, q := range map[string]api.JournalQuery{
		"source": {Source: "ssh.service", Boot: "current", Tail: 1},
		"boot":   {Source: "kernel", Boot: "-2", Tail: 1},
		"tail":   {Source: "kernel", Boot: "current", Tail: api.JournalLinesMax + 1},
		"before": {Source: "kernel", Boot: "current", Tail: 1, Before: cursor + " --merge"},
	} {
		if _, err := h.Read(t.Context(), q); api.CodeOf(err) != api.CodeInvalid || api.AsError(err).Field != field {
			t.Errorf("%s: got %v", field, err)
		}
	}
	if _, err := os.Stat(h.Program + ".args"); err == nil {
		t.Error("journalctl has run")
	}
}

func TestAHostWithoutThatJournalSaysSo(t *testing.T) {
	h := fake(t, "echo No journal boot entry found >&2; exit 1")
	_, err := h.Read(t.Context(), api.JournalQuery{Source: "libvirt", Boot: "previous", Tail: 1})
	if api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), "No journal boot entry") {
		t.Errorf("without a previous boot: %v", err)
	}
	h.RunDir += "/missing"
	if _, err := h.Read(t.Context(), api.JournalQuery{Source: "libvirt", Boot: "current", Tail: 1}); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("without journald: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(output))
	f.Add([]byte(`{"MESSAGE":"` + strings.Repeat("é", api.JournalMessageBytesMax) + `"}`))
	f.Fuzz(func(t *testing.T, output []byte) {
		for _, line := range journald.Parse(output, 3).Lines {
			if len(line.Message) > api.JournalMessageBytesMax || strings.ContainsAny(line.Message+line.Program, "\x1b\r\n") {
				t.Errorf("got %q", line.Message)
			}
		}
	})
}
