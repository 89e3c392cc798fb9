package sim

import (
	"context"
	"io"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

var (
	_ plugins.Transfers  = (*Storage)(nil)
	_ plugins.HostStates = (*Hypervisor)(nil)
)

// volumePath is where the record of a volume lies.
func volumePath(ctx context.Context, pool plugins.PoolSpec, id string) (string, error) {
	root, err := openPool(ctx, pool)
	if err != nil {
		return "", err
	}
	defer func() { _ = root.Close() }()
	found, err := findVolume(root, pool, id)
	return found.Source.Path, err
}

// SendVolume implements plugins.Transfers.
func (s *Storage) SendVolume(ctx context.Context, pool plugins.PoolSpec, t plugins.Transfer, w io.Writer) error {
	path, err := volumePath(ctx, pool, t.ID)
	if err != nil {
		return err
	}
	var sent volumeRecord
	if err := look(path, func(v *volumeRecord) { sent = *v }); err != nil {
		return err
	}
	if t.InUse {
		sent.Data = ""
	}
	t.Tell(plugins.Progress{TotalBytes: sent.SizeBytes})
	return plugins.WriteManifest(w, sent)
}

// ReceiveVolume implements plugins.Transfers.
func (s *Storage) ReceiveVolume(ctx context.Context, pool plugins.PoolSpec, id string, r io.Reader) error {
	var sent volumeRecord
	if err := plugins.ReadManifest(r, &sent); err != nil {
		return err
	}
	path, err := volumePath(ctx, pool, id)
	if err != nil {
		return err
	}
	return alterVolume(path, func(v *volumeRecord) error {
		v.Data, v.Snapshots = sent.Data, sent.Snapshots
		return nil
	})
}

// hostState is which of both a simulated guest has stored something in.
type hostState struct {
	TPM      bool   `json:"tpm"`
	Firmware string `json:"firmware"`
}

// SendHostState implements plugins.HostStates.
func (h *Hypervisor) SendHostState(ctx context.Context, id string, w io.Writer) error {
	if err := h.usable(ctx); err != nil {
		return err
	}
	var r *record
	if d := h.find(id); d != nil {
		r = h.asIs(d.record.Load())
	}
	if r == nil || r.executing() {
		return plugins.WriteManifest(w, hostState{})
	}
	return plugins.WriteManifest(w, hostState{TPM: r.Spec.TPM, Firmware: r.Spec.Firmware})
}

// ReceiveHostState implements plugins.HostStates.
func (h *Hypervisor) ReceiveHostState(ctx context.Context, spec plugins.DomainSpec, from io.Reader) error {
	var sent hostState
	if err := plugins.ReadManifest(from, &sent); err != nil {
		return err
	}
	spec.TPM, spec.Firmware = sent.TPM, sent.Firmware
	r := &record{Spec: spec, State: api.InstanceStopped, Reason: "arrived"}
	if err := h.usable(ctx); err != nil || !r.stores() {
		return err
	}
	return h.house(ctx, r)
}
