package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckStopRefusesGuestsAndAnArmedWatchdog(t *testing.T) {
	t.Parallel()
	armed := errors.New("nowayout is set")
	for name, c := range map[string]struct {
		files    map[string]string
		watchdog error
		want     string // part of the error
	}{
		"no supervisor has run": {nil, armed, ""},
		"idle":                  {map[string]string{"lock": ""}, nil, ""},
		"drained":               {map[string]string{"lock": "", "guests.json": "[]"}, nil, ""},
		"guests":                {map[string]string{"lock": "", "guests.json": `[{"vm":"a","gen":1}]`}, nil, "debvisor node drain"},
		"unreadable list":       {map[string]string{"lock": "", "guests.json": "["}, nil, "guests.json"},
		"armed":                 {map[string]string{"lock": ""}, armed, "nowayout is set"},
	} {
		dir := t.TempDir()
		for file, text := range c.files {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		err := checkSupervisorStop(dir, func() error { return c.watchdog })
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
