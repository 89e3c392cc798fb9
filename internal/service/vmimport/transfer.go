package vmimport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource/remote"
)

const (
	progressInterval = 200 * time.Millisecond
	placementWaitMax = 5 * time.Second
)

// run commits the plan and transfers the disks. It deletes the import if the source turns out to be bad, and otherwise leaves it
// for the next attempt.
func (s *session) run() (remote.Result, error) {
	var none remote.Result
	var undo []fsm.Entry
	for _, entry := range s.secrets {
		out, err := s.Commit(entry)
		if err != nil {
			return none, s.rollBack(err, undo)
		}
		tenant, name := api.SplitKey(out.Key)
		undo = append(undo, fsm.DropSecret.Entry(fsm.SecretDrop{Tenant: tenant, Name: name, Revision: out.Index}))
	}
	out, err := s.Commit(s.entry)
	if err != nil {
		return none, s.rollBack(err, undo)
	}
	result, head, view, err := s.current()
	if err != nil || len(s.source.VM.Disks) == 0 {
		return result, err
	}
	attempt := fsm.ImportAttempt{Import: head.ID, Attempt: out.Index}
	t := &transfer{session: s, importID: head.ID, volumeIDs: volumeIDs(view, result)}
	err = s.backend.FillImport(s.Context(), s.transfer.Target, attempt, s.restart || s.files.Request.Restart, t.fill)
	switch {
	case t.badSource != nil:
		return none, s.rollBack(t.badSource, append([]fsm.Entry{fsm.AbortImport.Entry(attempt)}, undo...))
	case err != nil:
		return none, err
	}
	if now, _, _, err := s.current(); err == nil { // the import is complete in any case
		result = now
	}
	return result, nil
}

func (s *session) current() (remote.Result, *api.Meta, *fsm.View, error) {
	view, err := s.Read()
	if err != nil {
		return remote.Result{}, nil, nil, err
	}
	result, head := s.stored(view)
	if head == nil {
		return result, nil, nil, api.Errorf(api.CodeConflict, "was deleted or renamed during its import").On(s.kind, s.key)
	}
	return result, head, view, nil
}

func (s *session) rollBack(cause error, undo []fsm.Entry) error {
	for _, entry := range undo {
		_, err := s.Commit(entry)
		if err != nil && api.CodeOf(err) != api.CodeNotFound { // a secret may have been deleted with its VM
			return api.AsError(cause).Do("the import could not be rolled back: %v", api.AsError(err))
		}
	}
	return cause
}

// volumeIDs maps the disks of the source to their volumes.
func volumeIDs(view *fsm.View, result remote.Result) map[string]string {
	if result.Volume != nil {
		return map[string]string{volumeDisk: result.Volume.ID}
	}
	ids := map[string]string{}
	for _, d := range result.VM.Disks {
		if v := fsm.Volumes.Get(view, api.Key(result.VM.Tenant, d.Volume)); v != nil {
			ids[d.Name] = v.ID
		}
	}
	return ids
}

// transfer copies the source into the volumes of one attempt.
type transfer struct {
	*session
	importID  string
	volumeIDs map[string]string
	reported  time.Time
	badSource error
}

func (t *transfer) fill(ctx context.Context, to Volumes) error {
	stop := t.abortWith(ctx)
	defer stop()
	var resume vmsource.Checkpoint
	if position := to.Position(); position != nil {
		if err := json.Unmarshal(position, &resume); err != nil {
			return fmt.Errorf("decode the checkpoint: %w", err)
		}
	}
	if err := t.report(resume); err != nil {
		return err
	}
	err := t.source.Copy(ctx, vmsource.Transfer{Resume: resume,
		Write:    func(disk string, offset int64, p []byte) error { return to.Write(t.volumeIDs[disk], offset, p) },
		Progress: func(at vmsource.Checkpoint) error { return t.reached(ctx, to, at) }})
	if err != nil {
		return t.sourceFailed(ctx, err)
	}
	firmware, err := t.source.Firmware(ctx)
	if err != nil {
		return t.sourceFailed(ctx, err)
	}
	t.awaitPlacement(ctx)
	return to.Finish(ctx, firmware)
}

// sourceFailed looks at the connection first, because a decoder may take a failed read for a cut file.
func (t *transfer) sourceFailed(ctx context.Context, err error) error {
	if interrupted := errors.Join(context.Cause(ctx), t.files.Err()); interrupted != nil {
		return interrupted
	}
	if api.CodeOf(err) == api.CodeInvalid {
		t.badSource = err
	}
	return err
}

func (t *transfer) reached(ctx context.Context, to Volumes, at vmsource.Checkpoint) error {
	position, err := json.Marshal(at)
	if err != nil {
		return err
	}
	if err := to.Reached(ctx, position, int(min(99, 100*at.DoneBytes/max(1, t.source.TransferBytes())))); err != nil {
		return err
	}
	return t.report(at)
}

func (t *transfer) report(at vmsource.Checkpoint) error {
	if time.Since(t.reported) < progressInterval {
		return nil
	}
	t.reported = time.Now()
	return t.files.Send(remote.Message{Progress: &remote.Progress{DoneBytes: at.DoneBytes, TotalBytes: t.source.TransferBytes()}})
}

// awaitPlacement gives the leader time to assign the VM, which it does only while the import is incomplete. A drain moves the disks
// of assigned VMs.
func (t *transfer) awaitPlacement(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, placementWaitMax)
	defer cancel()
	for t.kind == api.KindVM && ctx.Err() == nil {
		view, err := t.Read()
		if err != nil || fsm.Instances.Get(view, t.importID) != nil {
			return
		}
		select {
		case <-ctx.Done():
		case <-fsm.Instances.Watch(view):
		}
	}
}
