package libvirt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
)

const xenAgentChardev = "debvisor-qga"

// errAgentSilent means that no request was sent, because the guest agent did not synchronize.
var errAgentSilent = errors.New("no request was sent")

// xenAgent talks to a guest agent directly, because libvirt's Xen driver does not. The guest may answer anything.
type xenAgent struct{ *qmpSession }

// xenAgentConnected asks whether an HVM guest has opened its virtio port. A Xen channel has no such state.
func (h *Hypervisor) xenAgentConnected(ctx context.Context, f *found) bool {
	if !f.hasXenSockets() || f.inTransition || f.state != libvirt.DomainRunning {
		return false
	}
	if !f.xml.hvm() {
		return true
	}
	type chardev struct {
		Label string `json:"label"`
		Open  bool   `json:"frontend-open"`
	}
	var all []chardev
	err := h.askXenQEMU(ctx, f, "query-chardev", nil, &all)
	return err == nil && slices.Contains(all, chardev{xenAgentChardev, true})
}

func (h *Hypervisor) withXenAgent(ctx context.Context, f *found, timeout time.Duration, use func(agentCalls) error) error {
	release, err := h.agentLocks.take(ctx, f.xml.UUID)
	if err != nil {
		return err
	}
	defer release()
	err = callXenAgent(ctx, h.guestFile(f.xml.UUID, xenAgentSocket), timeout, use)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, errAgentSilent) && f.xml.hvm():
		return causedError{errNoAgent(), err}
	case errors.Is(err, errAgentSilent):
		return causedError{api.AsError(errNoAgent()).Do("run it in the guest: qemu-ga --method isa-serial --path /dev/hvc1"), err}
	}
	return causedError{api.Errorf(api.CodeUnavailable, "guest agent: %v", err), err}
}

// causedError is an error for users, with a cause that only this package inspects.
type causedError struct {
	error
	cause error
}

func (e causedError) Unwrap() []error { return []error{e.error, e.cause} }

// callXenAgent retries only while no request has been sent.
func callXenAgent(ctx context.Context, path string, timeout time.Duration, use func(agentCalls) error) error {
	for try := 1; ; try++ {
		err := tryXenAgent(ctx, path, timeout, use)
		if !errors.Is(err, errAgentSilent) || !droppedByQEMU(err) || try == qmpTriesMax || pauseFor(ctx, xenPollEvery) != nil {
			return err
		}
	}
}

func tryXenAgent(ctx context.Context, path string, timeout time.Duration, use func(agentCalls) error) error {
	dialing, cancel := context.WithTimeout(ctx, agentResponseTimeout)
	defer cancel()
	socket, err := dialQEMU(dialing, path)
	if err != nil {
		return fmt.Errorf("%w: %w", errAgentSilent, err)
	}
	return withQMP(ctx, socket, func(s *qmpSession) error {
		_ = socket.SetDeadline(time.Now().Add(agentResponseTimeout)) // it fails only on a closed socket
		if err := s.synchronize(time.Now().UnixMicro()); err != nil {
			return fmt.Errorf("%w: %w", errAgentSilent, err)
		}
		_ = socket.SetDeadline(time.Now().Add(timeout))
		return use(xenAgent{s})
	})
}

// shutDownByXenAgent treats silence after the request as consent: guest-shutdown responds only with errors.
func (h *Hypervisor) shutDownByXenAgent(ctx context.Context, f *found) error {
	return h.withXenAgent(ctx, f, agentResponseTimeout, func(a agentCalls) error {
		if refusal, ok := errors.AsType[*qmpRefusal](a.ask("guest-shutdown", nil, nil)); ok {
			return refusal
		}
		return nil
	})
}

// thawXen retries until the guest behind an agent socket is thawed or gone.
func thawXen(path string) error {
	ctx, cancel := context.WithTimeout(context.Background(), guardTries)
	defer cancel()
	for {
		err := callXenAgent(ctx, path, freezeResponseTimeout, func(a agentCalls) error {
			_, err := a.thaw()
			return err
		})
		if err == nil || errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
			return nil
		}
		if pauseFor(ctx, guardTryEvery) != nil {
			return err
		}
	}
}

func (a xenAgent) info() (api.GuestInfo, error) {
	var system struct {
		Hostname string `json:"host-name"`
		OS       string `json:"pretty-name"`
		Kernel   string `json:"kernel-release"`
	}
	var mounts []struct {
		Mount  string `json:"mountpoint"`
		Device string `json:"name"`
		Type   string `json:"type"`
		Total  uint64 `json:"total-bytes"`
		Used   uint64 `json:"used-bytes"`
	}
	for _, query := range []struct {
		command string
		result  any
	}{{"guest-get-host-name", &system}, {"guest-get-osinfo", &system}, {"guest-get-fsinfo", &mounts}} {
		err := a.ask(query.command, nil, query.result)
		if _, refused := errors.AsType[*qmpRefusal](err); err != nil && !refused { // an old or frozen agent lacks commands
			return api.GuestInfo{}, err
		}
	}
	clean := func(text string) string { return api.CleanText(text, api.LabelValueLengthMax) }
	info := api.GuestInfo{Hostname: clean(system.Hostname), OS: clean(system.OS), Kernel: clean(system.Kernel)}
	for _, m := range mounts[:min(len(mounts), api.GuestFilesystemsMax)] {
		info.Filesystems = append(info.Filesystems, api.GuestFilesystem{
			Mount: clean(m.Mount), Device: clean(m.Device), Type: clean(m.Type), TotalBytes: number(m.Total), UsedBytes: number(m.Used),
		})
	}
	slices.SortFunc(info.Filesystems, func(a, b api.GuestFilesystem) int { return strings.Compare(a.Mount, b.Mount) })
	return info, nil
}

func (a xenAgent) interfaces() (out []libvirt.DomainInterface, err error) {
	var all []struct {
		Name      string `json:"name"`
		Addresses []struct {
			Address string `json:"ip-address"`
		} `json:"ip-addresses"`
	}
	if err := a.ask("guest-network-get-interfaces", nil, &all); err != nil {
		return nil, err
	}
	for _, one := range all {
		for _, ip := range one.Addresses {
			if ip.Address != "" {
				out = append(out, libvirt.DomainInterface{Name: one.Name, Addrs: []libvirt.DomainIPAddr{{Addr: ip.Address}}})
			}
		}
	}
	return out, nil
}

func (a xenAgent) time() (time.Time, error) {
	var nanos int64
	err := a.ask("guest-get-time", nil, &nanos)
	return time.Unix(0, nanos), err
}

func (a xenAgent) setTime(now time.Time) error {
	return a.ask("guest-set-time", map[string]int64{"time": now.UnixNano()}, nil)
}

func (a xenAgent) setPassword(set api.GuestPasswordSet) error {
	return a.ask("guest-set-user-password", map[string]any{"username": set.Account, "password": []byte(set.Password), "crypted": false}, nil)
}

func (a xenAgent) freeze() (count int32, err error) {
	err = a.ask("guest-fsfreeze-freeze", nil, &count)
	return count, err
}

func (a xenAgent) thaw() (count int32, err error) {
	err = a.ask("guest-fsfreeze-thaw", nil, &count)
	return count, err
}
