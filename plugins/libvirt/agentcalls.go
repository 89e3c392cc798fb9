package libvirt

import (
	"context"
	"encoding/json"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
)

// agentCalls are the requests to one guest's agent. libvirt makes them on KVM, and xenAgent on Xen.
type agentCalls interface {
	info() (api.GuestInfo, error)
	interfaces() ([]libvirt.DomainInterface, error)
	time() (time.Time, error)
	setTime(now time.Time) error
	setPassword(set api.GuestPasswordSet) error
	freeze() (int32, error)
	thaw() (int32, error)
	ask(command string, arguments, result any) error
}

// withAgent runs use while no other request to the guest's agent runs. If ctx ends, use may outlast the call.
func (h *Hypervisor) withAgent(ctx context.Context, f *found, timeout time.Duration, use func(agentCalls) error) error {
	if h.isXen() {
		return h.withXenAgent(ctx, f, timeout, use)
	}
	return h.callAgent(ctx, f, timeout, func(l *libvirt.Libvirt) error { return use(libvirtAgent{l, f.handle}) })
}

// agentConnected reports whether an agent may be listening in the guest.
func (h *Hypervisor) agentConnected(ctx context.Context, f *found) bool {
	if h.isXen() {
		return h.xenAgentConnected(ctx, f)
	}
	return f.xml.agentConnected()
}

func errNoAgent() error {
	return api.Errorf(api.CodeUnavailable, "the guest agent is not responding").
		Do("install and start qemu-guest-agent in the guest, or wait until it has booted")
}

type libvirtAgent struct {
	l      *libvirt.Libvirt
	domain libvirt.Domain
}

func (a libvirtAgent) info() (api.GuestInfo, error) {
	params, err := a.l.DomainGetGuestInfo(a.domain, 0, 0)
	return guestInfo(params), err
}

func (a libvirtAgent) interfaces() ([]libvirt.DomainInterface, error) {
	return a.l.DomainInterfaceAddresses(a.domain, uint32(libvirt.DomainInterfaceAddressesSrcAgent), 0)
}

func (a libvirtAgent) time() (time.Time, error) {
	seconds, nanos, err := a.l.DomainGetTime(a.domain, 0)
	return time.Unix(seconds, int64(nanos)), err
}

func (a libvirtAgent) setTime(now time.Time) error {
	return a.l.DomainSetTime(a.domain, now.Unix(), uint32(now.Nanosecond()), 0)
}

func (a libvirtAgent) setPassword(set api.GuestPasswordSet) error {
	return a.l.DomainSetUserPassword(a.domain, libvirt.OptString{set.Account}, libvirt.OptString{set.Password}, 0)
}

func (a libvirtAgent) freeze() (int32, error) { return a.l.DomainFsfreeze(a.domain, nil, 0) }

func (a libvirtAgent) thaw() (int32, error) { return a.l.DomainFsthaw(a.domain, nil, 0) }

func (a libvirtAgent) ask(command string, arguments, result any) error {
	request, err := json.Marshal(map[string]any{"execute": command, "arguments": arguments})
	if err != nil {
		return err
	}
	answer, err := a.l.QEMUDomainAgentCommand(a.domain, string(request), int32(agentResponseTimeout/time.Second), 0)
	if err != nil {
		return err
	}
	envelope := struct {
		Return any `json:"return"`
	}{result}
	if len(answer) != 1 || json.Unmarshal([]byte(answer[0]), &envelope) != nil {
		return api.Errorf(api.CodeInternal, "the guest agent's answer is malformed")
	}
	return nil
}
