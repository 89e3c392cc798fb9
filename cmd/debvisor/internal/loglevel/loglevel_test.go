package loglevel_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api/telemetry"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/loglevel"
)

type sink []string

func (s *sink) Accept(_ string, _ hclog.Level, msg string, _ ...any) { *s = append(*s, msg) }

func TestALevelAppliesToOneComponentForItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		var teed sink
		root := loglevel.New(hclog.LoggerOptions{Output: &out, Level: hclog.Info})
		raft := root.Named("raft").Named("snapshot").With("a", 1)
		root.Tee(&teed)
		http := root.Named("http")
		set := func(component string, d time.Duration) error {
			return root.Set(telemetry.LogLevelArgs{Component: component, Level: "debug", For: d})
		}
		if set("raft", time.Minute) != nil || set("raft", time.Hour) != nil {
			t.Fatal("the level was refused")
		}
		<-time.After(2 * time.Minute)
		raft.Debug("shown")
		http.Debug("hidden")
		root.Debug("hidden")
		<-time.After(time.Hour)
		raft.Debug("hidden")
		if !strings.Contains(out.String(), "raft.snapshot: shown") || strings.Contains(out.String(), "hidden") || len(teed) != 1 {
			t.Errorf("got %q and %q", out.String(), teed)
		}
		if err := set("rafts", 0); err == nil || !strings.Contains(err.Error(), "http, node, raft") {
			t.Errorf("an unknown component: got %v", err)
		}
	})
}
