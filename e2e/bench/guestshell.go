package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"
)

const (
	agentSeconds = 30
	agentPoll    = 500 * time.Millisecond // each call takes CPU time from the guest
)

// shell runs a script in a guest through its agent, and returns the output.
func (m *movers) shell(ctx context.Context, daemon int, guest, script string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, guestPatience)
	defer cancel()
	started, err := m.askAgent(daemon, guest, "guest-exec",
		map[string]any{"path": "/bin/sh", "arg": []string{"-ec", script}, "capture-output": true})
	if err != nil {
		return nil, err
	}
	for {
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%s: %w", script, ctx.Err())
		case <-time.After(agentPoll):
		}
		p, err := m.askAgent(daemon, guest, "guest-exec-status", map[string]any{"pid": started.PID})
		switch {
		case err != nil:
			return nil, err
		case p.Status != 0 || p.Signal != 0:
			return nil, fmt.Errorf("%s: status %d, signal %d: %s%s", script, p.Status, p.Signal, p.Out, p.Err)
		case p.Exited:
			return p.Out, nil
		}
	}
}

// guestProcess is the agent's answer to guest-exec and guest-exec-status.
type guestProcess struct {
	PID    int    `json:"pid"`
	Exited bool   `json:"exited"`
	Status int    `json:"exitcode"`
	Signal int    `json:"signal"`
	Out    []byte `json:"out-data"`
	Err    []byte `json:"err-data"`
}

func (m *movers) askAgent(daemon int, guest, command string, args map[string]any) (guestProcess, error) {
	request, err := json.Marshal(map[string]any{"execute": command, "arguments": args})
	if err != nil {
		return guestProcess{}, err
	}
	domain, err := m.daemons[daemon].DomainLookupByUUID(libvirt.UUID(uuid.MustParse(guest)))
	if err != nil {
		return guestProcess{}, err
	}
	raw, err := m.daemons[daemon].QEMUDomainAgentCommand(domain, string(request), agentSeconds, 0)
	if err != nil {
		return guestProcess{}, fmt.Errorf("%s in %s: %w", command, domain.Name, err)
	}
	var answer struct {
		Return guestProcess `json:"return"`
	}
	err = json.Unmarshal([]byte(strings.Join(raw, "")), &answer)
	return answer.Return, err
}
