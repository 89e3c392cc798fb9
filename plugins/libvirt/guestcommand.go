package libvirt

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.GuestCommands = (*Hypervisor)(nil)

// guestPath is needed because guest-exec replaces the whole environment, and searches the PATH in it.
const guestPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// askAgent sends a command of the QEMU guest agent protocol. sent is false if it cannot have reached the guest.
func (h *Hypervisor) askAgent(ctx context.Context, id, command string, arguments, result any) (sent bool, err error) {
	var answer json.RawMessage // the call may outlast ctx
	err = h.onAgent(ctx, id, func(_ *conn, f *found) error {
		sent = true
		return h.withAgent(ctx, f, agentResponseTimeout, func(a agentCalls) error { return a.ask(command, arguments, &answer) })
	})
	if err != nil {
		return sent && !errors.Is(err, errAgentSilent), err
	}
	if json.Unmarshal(answer, result) != nil {
		return true, errors.New("the guest agent's answer is malformed")
	}
	return true, nil
}

// agentRefusal extracts the guest agent's own error from libvirt's message.
func agentRefusal(err error, command string) (text string, ok bool) {
	if refusal, ok := errors.AsType[*qmpRefusal](err); ok {
		return refusal.Error(), true
	}
	_, text, ok = strings.Cut(err.Error(), "unable to execute QEMU agent command '"+command+"': ")
	return api.CleanText(text, api.LabelValueLengthMax), ok
}

// StartGuestCommand implements plugins.GuestCommands.
func (h *Hypervisor) StartGuestCommand(ctx context.Context, id string, argv, env []string) (int, error) {
	if !strings.Contains("\x00"+strings.Join(env, "\x00"), "\x00PATH=") {
		env = append([]string{guestPath}, env...)
	}
	var started struct {
		PID int `json:"pid"`
	}
	arguments := map[string]any{"path": argv[0], "arg": argv[1:], "env": env, "capture-output": true}
	sent, err := h.askAgent(ctx, id, "guest-exec", arguments, &started)
	if err == nil || !sent {
		return started.PID, err
	}
	if text, refused := agentRefusal(err, "guest-exec"); refused {
		return 0, api.Errorf(api.CodeInvalid, "the guest agent did not start the command: %s", text)
	}
	return 0, plugins.ErrCommandLost // libvirt's other messages may quote the request, with its secrets
}

// GuestCommandStatus implements plugins.GuestCommands.
func (h *Hypervisor) GuestCommandStatus(ctx context.Context, id string, pid int) (plugins.GuestCommandStatus, error) {
	var status struct {
		Exited bool   `json:"exited"`
		Code   int    `json:"exitcode"`
		Signal int    `json:"signal"`
		Out    []byte `json:"out-data"`
		Err    []byte `json:"err-data"`
	}
	sent, err := h.askAgent(ctx, id, "guest-exec-status", map[string]int{"pid": pid}, &status)
	if err != nil {
		if _, refused := agentRefusal(err, "guest-exec-status"); refused {
			err = fmt.Errorf("%w: the guest restarted, or the output was too large for libvirt", plugins.ErrCommandLost)
		} else if !sent && api.CodeOf(err) == api.CodeConflict {
			err = fmt.Errorf("%w: the guest stopped or migrated", plugins.ErrCommandLost)
		}
		return plugins.GuestCommandStatus{}, err
	}
	if status.Signal != 0 {
		status.Code = 128 + status.Signal
	}
	return plugins.GuestCommandStatus{Exited: status.Exited, Exit: status.Code, Output: append(status.Out, status.Err...)}, nil
}
