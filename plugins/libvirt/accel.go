package libvirt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	kvmWorksFile = "kvm-works" // in Config.StateDir, once the test VM has run

	offerRetry = 20 * time.Second // after libvirt did not offer KVM: the module may be loaded later
	trialRetry = 5 * time.Minute  // after the test VM failed
)

var errNoVirtualization = errors.New("the CPU has neither the vmx nor the svm flag")

// accelCheck finds out how to run guests. That can take minutes on a busy host, so it outlives the call that began it.
type accelCheck struct {
	cancel context.CancelFunc

	testing chan struct{} // closed when the test VM is about to start
	interim *acceleration // what to report meanwhile; set before testing is closed

	done   chan struct{}
	result *acceleration // set, or err, before done is closed
	err    error
}

// acceleration returns how to run guests. It waits for a running check, so that no guest is emulated for lack of an answer.
func (h *Hypervisor) acceleration(ctx context.Context, c *conn) (*acceleration, error) {
	a, check := h.checkAcceleration(ctx, c)
	if check != nil {
		select {
		case <-check.done:
		case <-ctx.Done():
			return nil, fmt.Errorf("this node is still testing KVM: %w", ctx.Err())
		}
		if check.err != nil {
			return nil, check.err
		}
		a = check.result
	}
	if a.refusal != nil {
		return nil, a.refusal
	}
	return a, nil
}

// reportedAcceleration does not wait for the test VM, and a refusal is no error: the agent needs a probe to manage running guests.
func (h *Hypervisor) reportedAcceleration(ctx context.Context, c *conn) (*acceleration, error) {
	known, check := h.checkAcceleration(ctx, c)
	if check == nil {
		return known, nil
	}
	select {
	case <-check.done:
		return check.result, check.err
	case <-check.testing:
		if known != nil {
			return known, nil
		}
		return check.interim, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("libvirt has not reported its capabilities yet: %w", ctx.Err())
	}
}

// checkAcceleration returns the last result, which may be nil. Unless that is still valid, it also returns the one running check.
func (h *Hypervisor) checkAcceleration(ctx context.Context, c *conn) (*acceleration, *accelCheck) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.check != nil || h.accel.holds(time.Now()) {
		return h.accel, h.check
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	check := &accelCheck{cancel: cancel, testing: make(chan struct{}), done: make(chan struct{})}
	h.check = check
	go func() {
		defer close(check.done)
		defer cancel()
		check.result, check.err = h.chooseAcceleration(ctx, c, check)
		h.endCheck(check)
	}()
	return h.accel, check
}

func (h *Hypervisor) endCheck(check *accelCheck) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.check = nil
	a := check.result
	switch {
	case check.err != nil:
		h.config.Logger.Warn("cannot check whether KVM works", "error", check.err)
		return
	case h.accel != nil && h.accel.name == a.name && h.accel.reason == a.reason:
	case a.refusal != nil:
		h.config.Logger.Error("VMs cannot start", "error", a.refusal)
	case a.name == AccelTCG:
		h.config.Logger.Warn("VMs run in software emulation, about ten times slower than with KVM", "reason", a.reason)
	case a.name == AccelXen:
		h.config.Logger.Info("VMs run with Xen", "hvm", !a.pvOnly)
	default:
		h.config.Logger.Info("VMs run with KVM", "emulator", a.emulator)
	}
	h.accel = a
}

func (h *Hypervisor) chooseAcceleration(ctx context.Context, c *conn, check *accelCheck) (*acceleration, error) {
	if h.isXen() {
		return xenCapabilities(ctx, c)
	}
	if h.config.Accel == AccelTCG {
		return emulation(ctx, c, "software emulation, as configured")
	}
	a, err := h.offeredKVM(ctx, c)
	if err != nil {
		return h.withoutKVM(ctx, c, err, offerRetry)
	}
	if KVMHasWorked(h.config.StateDir) {
		return a, nil // no result of another test would allow emulation
	}
	interim := *a
	interim.reason = "testing KVM; VMs start when the test has finished"
	check.interim = &interim
	close(check.testing)
	err = h.runTrial(ctx, a)
	if errors.Is(err, errUndecided) {
		return nil, err
	}
	if err != nil {
		return h.withoutKVM(ctx, c, err, trialRetry)
	}
	if err := writeFile(filepath.Join(h.config.StateDir, kvmWorksFile), nil); err != nil {
		h.config.Logger.Warn("cannot record that KVM works", "error", err)
	}
	return a, nil
}

// KVMHasWorked reports whether the node with this Config.StateDir has ever passed the KVM test. AccelAuto then requires KVM.
func KVMHasWorked(stateDir string) bool {
	_, err := os.Stat(filepath.Join(stateDir, kvmWorksFile))
	return err == nil
}

// offeredKVM returns the capabilities of KVM if both the CPU and libvirt offer it.
func (h *Hypervisor) offeredKVM(ctx context.Context, c *conn) (*acceleration, error) {
	if h.offerKVM != nil {
		return h.offerKVM()
	}
	cpuinfo, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return nil, fmt.Errorf("read the CPU's flags: %w", err)
	}
	if !HasVirtualization(cpuinfo) {
		return nil, errNoVirtualization
	}
	a, err := domainCapabilities(ctx, c, "kvm")
	if err != nil {
		return nil, fmt.Errorf("libvirt does not offer KVM: %w", err)
	}
	a.name = AccelKVM
	return a, nil
}

// withoutKVM chooses between emulation and a refusal. If cause was the loss of c, it fails too, and so decides nothing.
func (h *Hypervisor) withoutKVM(ctx context.Context, c *conn, cause error, retry time.Duration) (*acceleration, error) {
	a, err := emulation(ctx, c, fmt.Sprintf("software emulation, slow: %v", cause))
	if err != nil {
		return nil, err
	}
	if !errors.Is(cause, errNoVirtualization) {
		a.until = time.Now().Add(retry)
	}
	switch {
	case h.config.Accel == AccelKVM:
		a.reason = fmt.Sprintf(`accel = "kvm" is set, but KVM does not work: %v`, cause)
	case KVMHasWorked(h.config.StateDir):
		a.reason = fmt.Sprintf("KVM no longer works on this node: %v", cause)
	default:
		return a, nil
	}
	a.name = "none"
	a.refusal = api.Errorf(api.CodeUnavailable, "%s", a.reason).
		Do(`enable virtualization in the firmware and load kvm_intel or kvm_amd; to emulate VMs instead, set accel = "tcg" in agent.hcl`)
	a.reason = a.refusal.Error()
	return a, nil
}

func emulation(ctx context.Context, c *conn, reason string) (*acceleration, error) {
	a, err := domainCapabilities(ctx, c, "qemu")
	if err != nil {
		return nil, err
	}
	a.name = AccelTCG
	a.reason = reason
	return a, nil
}
