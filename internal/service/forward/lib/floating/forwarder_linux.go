package floating

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/atomicfile"
	"github.com/debvisor/debvisor/plugins"
)

const (
	nftProgram  = "/usr/sbin/nft"
	nftTimeout  = 10 * time.Second
	verifyEvery = 5 * time.Second // between two checks that nobody has changed the table
)

// Forwarder keeps a host in line with a Spec. It is for one goroutine.
type Forwarder struct {
	Table string // in the inet family
	// File exists while the table does, and lists the floating addresses. The next process removes those that have moved away.
	File string

	held     map[netip.Addr]*Address // nil: File was not read yet
	active   bool                    // the table may exist
	recorded string                  // content of File
	applied  Spec
	text     string // the rules for applied
	listed   string // the same, as nft lists them
	verified time.Time

	probed time.Time // when the held addresses last had no duplicate
}

// Apply makes the changes that are needed, and refreshes leased addresses. Call it about once a second. It returns the problems of
// single forwards by key; an error concerns all of them.
func (f *Forwarder) Apply(ctx context.Context, spec Spec) (map[string]error, error) {
	if err := f.load(); err != nil {
		return nil, err
	}
	if spec.empty() && !f.active {
		return map[string]error{}, nil
	}
	h, err := readHost()
	if err != nil {
		return nil, err
	}
	defer h.announcer.close()
	problems := f.dropUnusable(h, &spec)
	// An address exists only while the rules that protect the host do.
	if err := f.keepOnly(h, spec.held()); err != nil {
		return problems, err
	}
	unrecorded := f.record() // a full disk must not keep an address from following its VM
	if err := f.applyRules(ctx, h, &spec); err != nil {
		return problems, err
	}
	if spec.empty() {
		return problems, f.forget()
	}
	for i := range spec.Forwards {
		if err := f.hold(h, &spec.Forwards[i], spec.LeaseLeft); err != nil {
			problems[spec.Forwards[i].Key] = err
		}
	}
	return problems, errors.Join(unrecorded, f.findDuplicates(h, &spec, problems))
}

// findDuplicates reports addresses that another machine has too, such as a fenced host that still runs. They stay held.
func (f *Forwarder) findDuplicates(h *host, spec *Spec, problems map[string]error) error {
	if time.Since(f.probed) < announceRarely {
		return nil
	}
	found, err := h.duplicates(spec.held())
	for i := range spec.Forwards {
		if one := &spec.Forwards[i]; found[one.Address] != nil {
			problems[one.Key] = found[one.Address]
		}
	}
	if err == nil && len(found) == 0 {
		f.probed = time.Now()
	}
	return err
}

// dropUnusable removes the forwards that this host cannot serve.
func (f *Forwarder) dropUnusable(h *host, spec *Spec) map[string]error {
	problems := map[string]error{}
	listening := sync.OnceValues(listeningPorts)
	var usable []Forward
	for _, one := range spec.Forwards {
		var err error
		if one.Address.IsValid() {
			err = findUplink(h, &one, spec)
		} else {
			err = f.prepareNodePorts(h, &one, spec.Self, listening)
		}
		if err != nil {
			problems[one.Key] = err
		} else {
			usable = append(usable, one)
		}
	}
	spec.Forwards = usable
	return problems
}

func findUplink(h *host, one *Forward, spec *Spec) error {
	link, err := h.uplink(one.Address)
	if err != nil {
		return err
	}
	one.uplink = link.Attrs().Name
	if slices.Contains(spec.Bridges, one.uplink) {
		return fmt.Errorf("%s is in the subnet of a NAT network", one.Address)
	}
	return nil
}

func (f *Forwarder) prepareNodePorts(h *host, one *Forward, self netip.Addr, listening func() ([]api.PortMapping, error)) error {
	// An open port stays open: programs such as dnsmasq bind random UDP ports for a moment.
	if fresh := slices.DeleteFunc(slices.Clone(one.Ports), f.applied.opens); len(fresh) > 0 {
		used, err := listening()
		if err != nil {
			return err
		}
		if err := checkPorts(fresh, used); err != nil {
			return err
		}
	}
	if !one.Relay.IsValid() {
		return nil
	}
	if !h.has(self) || self.Is4() != one.Relay.Is4() {
		return fmt.Errorf("cannot relay to %s: the node's advertised address must be on the host, and of the same IP version", one.Relay)
	}
	return enableRouting(one.Relay)
}

func (f *Forwarder) keepOnly(h *host, wanted []netip.Addr) error {
	for address := range f.held {
		if slices.Contains(wanted, address) {
			continue
		}
		if err := h.release(address); err != nil {
			return err
		}
		delete(f.held, address)
	}
	for _, address := range wanted {
		if f.held[address] == nil {
			f.held[address] = &Address{Addr: address}
		}
	}
	return nil
}

func (f *Forwarder) hold(h *host, one *Forward, leaseLeft time.Duration) error {
	switch {
	case !one.Address.IsValid():
		return nil
	case !one.Leased:
		return f.held[one.Address].hold(h, forever)
	case leaseLeft > 0:
		return f.held[one.Address].hold(h, leaseLeft)
	}
	// A restarted agent does not know its lease yet, so an address with a lifetime is left to the kernel.
	if permanent(h.floating[one.Address]) {
		if err := h.release(one.Address); err != nil {
			return err
		}
	}
	return errors.New("the node's lease has expired")
}

func (f *Forwarder) applyRules(ctx context.Context, h *host, spec *Spec) error {
	text := ruleset(f.Table, spec)
	if text == f.text && f.intact(ctx) {
		return nil
	}
	f.text = ""
	if _, err := os.Stat(nftProgram); err != nil {
		if spec.empty() {
			return nil
		}
		return errors.New("nft is not installed; run: apt-get install nftables")
	}
	if _, err := plugins.FeedProgram(ctx, nftTimeout, text, nftProgram, "-f", "-"); err != nil {
		return fmt.Errorf("apply forwarding rules: %w", err)
	}
	if err := (staleFlows{h, &f.applied, spec, spec.held()}).remove(); err != nil {
		return err
	}
	f.applied = *spec
	f.text = text
	f.listed = f.list(ctx)
	return nil
}

func (f *Forwarder) intact(ctx context.Context) bool {
	return f.listed != "" && (time.Since(f.verified) < verifyEvery || f.list(ctx) == f.listed)
}

// list returns the table as the kernel has it; empty if it cannot be listed.
func (f *Forwarder) list(ctx context.Context) string {
	f.verified = time.Now()
	out, err := plugins.FeedProgram(ctx, nftTimeout, "", nftProgram, "list", "table", "inet", f.Table)
	if err != nil {
		return ""
	}
	return string(out)
}

func (f *Forwarder) load() error {
	if f.held != nil {
		return nil
	}
	content, err := os.ReadFile(f.File)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read floating addresses: %w", err)
	}
	f.active = err == nil
	f.recorded = string(content)
	f.held = map[netip.Addr]*Address{}
	for text := range strings.FieldsSeq(f.recorded) {
		if address, err := netip.ParseAddr(text); err == nil {
			f.held[address] = &Address{Addr: address}
		}
	}
	return nil
}

func (f *Forwarder) record() error {
	f.active = true
	var lines []string
	for _, address := range slices.SortedFunc(maps.Keys(f.held), netip.Addr.Compare) {
		lines = append(lines, address.String())
	}
	content := strings.Join(lines, "\n") + "\n"
	if content == f.recorded {
		return nil
	}
	if err := atomicfile.Write(f.File, []byte(content), 0o600); err != nil {
		return fmt.Errorf("record floating addresses: %w", err)
	}
	f.recorded = content
	return nil
}

func (f *Forwarder) forget() error {
	if err := os.Remove(f.File); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	*f = Forwarder{Table: f.Table, File: f.File, held: f.held}
	return nil
}
