package bridge

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/plugins"
)

// The files of one server below Config.Dir, after the name of its bridge.
const (
	configSuffix = ".conf"
	hostsSuffix  = ".hosts"
	namesSuffix  = ".names"
	leaseSuffix  = ".leases"
	pidSuffix    = ".pid" // only servers of release 1.3.0 and earlier have one
)

const (
	serverPauseMin = 250 * time.Millisecond // before a server that ended is started again
	serverPauseMax = 30 * time.Second
	serverSteady   = time.Minute // that it must run for the pause to begin anew
	serverEnd      = 5 * time.Second
)

// server is one process of dnsmasq that is started again when it ends. When
// the agent ends it goes on, so that guests keep their addresses; the next
// agent takes it over if it runs with what is wanted, and ends it otherwise.
type server struct {
	network *Network
	bridge  string
	program string
	config  string // as written to its file
	hosts   string

	mu      sync.Mutex // guards below
	process *os.Process
	began   time.Time     // of process, as far as we know
	unwatch func()        // ends the watch over a process that is no child of ours; nil: it is one
	timer   *time.Timer   // that starts it again
	ended   chan struct{} // closes when process has ended
	closed  bool          // it is not started again
	pause   time.Duration

	running   bool
	exits     int // in a row, each soon after its start
	lastError string
}

func (s *server) path(suffix string) string {
	return filepath.Join(s.network.root.Name(), s.bridge+suffix)
}

// start runs the process. It must not run yet.
func (s *server) start() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.startLocked()
}

func (s *server) startLocked() error {
	// Without a path, dnsmasq writes no PID file, which it would give to the user nobody.
	// #nosec G204 -- dnsmasq, where it was found at the start
	cmd := exec.Command(s.program, "--keep-in-foreground", s.mark(), "--pid-file", "--log-facility=-")
	cmd.Env = plugins.ProgramEnvironment()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // a signal for the agent's terminal is not for it
	said := &plugins.Beginning{Room: complaintMax}
	cmd.Stderr = said
	cmd.WaitDelay = serverEnd
	if err := s.network.within(cmd.Start); err != nil {
		return fmt.Errorf("start DHCP server for %s: %w", s.bridge, err)
	}
	ended := make(chan struct{})
	s.process, s.ended, s.began, s.unwatch = cmd.Process, ended, time.Now(), nil
	s.running = true
	go func() {
		defer close(ended)
		err := cmd.Wait()
		s.again(err, string(said.Bytes()))
	}()
	return nil
}

// mark is the argument by which a process is known to be this server.
func (s *server) mark() string { return "--conf-file=" + s.path(configSuffix) }

// takeOver makes a process that an earlier agent started this server's.
func (s *server) takeOver(l *left) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ended := make(chan struct{})
	s.process, s.ended, s.began, s.unwatch = l.process, ended, time.Now(), l.letGo
	go func() {
		defer close(ended)
		if l.wait() {
			l.letGo()
			s.again(nil, "")
		}
	}()
}

// again starts a server that ended once more, after a pause that grows.
func (s *server) again(err error, said string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.noteExitLocked(err, said)
	if time.Since(s.began) > serverSteady || s.pause == 0 {
		s.pause = serverPauseMin
	} else {
		s.pause = min(2*s.pause, serverPauseMax)
	}
	s.network.logger.Warn("DHCP server exited; restarting it", "bridge", s.bridge, "error", err, "said", strings.TrimSpace(said), "in",
		s.pause)
	s.retryLocked()
}

func (s *server) retryLocked() {
	s.timer = time.AfterFunc(s.pause, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.closed {
			return
		}
		if err := s.startLocked(); err != nil {
			s.noteExitLocked(err, "")
			s.pause = min(2*s.pause, serverPauseMax)
			s.network.logger.Error("cannot start DHCP server", "bridge", s.bridge, "error", err, "again_in", s.pause)
			s.retryLocked()
		}
	})
}

// reload makes the process read its hosts again.
func (s *server) reload() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.process != nil {
		_ = s.process.Signal(syscall.SIGHUP) // one that has just ended reads them at its next start
	}
}

// letGo leaves the process alone from now on.
func (s *server) letGo() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.network.failures.CompareAndDelete(s.bridge, s)
	if s.timer != nil {
		s.timer.Stop()
	}
	if s.unwatch != nil {
		s.unwatch()
	}
}

// stop ends the process and waits for it. One that is no child of ours is no
// longer watched then: endLeft ends it.
func (s *server) stop() {
	s.letGo()
	s.mu.Lock()
	process, ended, child := s.process, s.ended, s.unwatch == nil
	s.mu.Unlock()
	if process == nil || !child {
		return
	}
	_ = process.Signal(syscall.SIGTERM)
	select {
	case <-ended:
	case <-time.After(serverEnd):
		_ = process.Kill()
		<-ended
	}
}
