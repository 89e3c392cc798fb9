package agent

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/debvisor/debvisor/internal/lib/atomicfile"
	"github.com/debvisor/debvisor/plugins"
)

const protectionFile = "protection.json"

// savedProtection holds the rules and tunnels that were applied last. An agent that starts without a quorum has only its last
// snapshot, which may lack the networks, peers and firewalls of running guests.
type savedProtection struct {
	Index      uint64             `json:"index"` // of the state from which they were derived
	Protection plugins.Protection `json:"protection"`

	path    string
	encoded []byte // Protection in JSON
}

// loadProtection ignores a missing or damaged file: the replica then decides alone.
func loadProtection(path string) savedProtection {
	saved := savedProtection{path: path}
	raw, err := os.ReadFile(path) // #nosec G304 -- in the agent's own data directory
	if err != nil || json.Unmarshal(raw, &saved) != nil {
		return savedProtection{path: path}
	}
	saved.encoded, _ = json.Marshal(saved.Protection) // it was decoded from JSON
	return saved
}

// save writes the file only if p has changed.
func (s *savedProtection) save(index uint64, p plugins.Protection) error {
	encoded, err := json.Marshal(p)
	if err != nil || bytes.Equal(encoded, s.encoded) {
		return err
	}
	raw := fmt.Appendf(nil, `{"index":%d,"protection":%s}`, index, encoded)
	if err := atomicfile.Write(s.path, raw, 0o600); err != nil {
		return err
	}
	*s = savedProtection{Index: index, Protection: p, path: s.path, encoded: encoded}
	return nil
}

// extendedBy adds to the saved rules those of guests that have started since.
func (s *savedProtection) extendedBy(older plugins.Protection) plugins.Protection {
	p := s.Protection
	p.Ports = withMissing(p.Ports, older.Ports, func(port plugins.Port) string { return port.Device })
	p.Firewalls = withMissing(p.Firewalls, older.Firewalls, func(f plugins.Firewall) string { return f.Key })
	p.Groups = withMissing(p.Groups, older.Groups, func(g plugins.Group) string { return g.Key })
	p.Networks = withMissing(p.Networks, older.Networks, func(n plugins.NetworkSpec) string { return n.Bridge })
	return p
}

func withMissing[T any](have, more []T, key func(T) string) []T {
	all := slices.Clone(have)
	for _, item := range more {
		if !slices.ContainsFunc(have, func(known T) bool { return key(known) == key(item) }) {
			all = append(all, item)
		}
	}
	return all
}

// configured reports whether a private bridge was set up when the rules were saved.
func (n *networks) configured(bridge string) bool {
	n.changing.Lock()
	defer n.changing.Unlock()
	return slices.ContainsFunc(n.saved.Protection.Networks, func(spec plugins.NetworkSpec) bool { return spec.Bridge == bridge })
}
