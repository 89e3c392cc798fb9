package bridge

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/plugins"
)

const (
	serverExitsMax  = 3               // in a row, after which a server counts as failing
	serverRecovered = 5 * time.Second // that a failing server must run to count as working again
)

var _ plugins.ServerMonitor = (*Network)(nil)

// FailingServers implements plugins.ServerMonitor.
func (n *Network) FailingServers() map[string]string {
	failing := map[string]string{}
	n.failures.Range(func(_, value any) bool {
		s := value.(*server)
		if reason := s.failure(); reason != "" {
			failing[s.bridge] = reason
		}
		return true
	})
	return failing
}

// noteExitLocked records that the process has ended, or could not be started.
func (s *server) noteExitLocked(err error, said string) {
	if s.running && time.Since(s.began) > serverRecovered {
		s.exits = 0
	}
	s.running = false
	s.exits++
	lines := strings.Split(strings.TrimSpace(said), "\n")
	if s.lastError = lines[len(lines)-1]; s.lastError == "" {
		s.lastError = fmt.Sprint(err)
	}
	s.network.failures.Store(s.bridge, s)
}

// failure says why the server keeps exiting; it is empty while the server works.
func (s *server) failure() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.exits < serverExitsMax || s.running && time.Since(s.began) > serverRecovered {
		return ""
	}
	return "the DHCP server (dnsmasq) keeps exiting, so guests get no addresses: " + s.lastError
}

// StoppedServers lists the bridges that have a DHCP server configured in dir, the Config.Dir of a node, and no process for it.
func StoppedServers(dir string) (stopped []string, configured int) {
	configs, _ := filepath.Glob(filepath.Join(dir, "*"+configSuffix)) // a path that is no pattern matches nothing
	commands, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	var all strings.Builder
	for _, file := range commands {
		raw, _ := os.ReadFile(file) // a process may end meanwhile
		all.Write(raw)
	}
	for _, config := range configs {
		if !strings.Contains(all.String(), "\x00--conf-file="+config+"\x00") {
			stopped = append(stopped, strings.TrimSuffix(filepath.Base(config), configSuffix))
		}
	}
	return stopped, len(configs)
}
