package httpd

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
)

// ConsoleOptions say which console of a guest is opened.
type ConsoleOptions struct {
	Kind   string // api.ConsoleSerial, ConsoleVNC or ConsoleSSH
	Replay bool   // serial: what the guest printed before comes first
}

// Consoles reaches guests on whichever node they run.
type Consoles interface {
	// Open opens the serial console, or the display as RFB.
	Open(ctx context.Context, vm *api.VM, instance *api.Instance, o ConsoleOptions) (io.ReadWriteCloser, error)
	// Screenshot is the display as a PNG file.
	Screenshot(ctx context.Context, vm *api.VM, instance *api.Instance) ([]byte, error)
	// Log finds lines in what the serial console's log has kept.
	Log(ctx context.Context, vm *api.VM, instance *api.Instance, q api.LogQuery) (*api.ConsoleLog, error)
}

type logInput struct {
	Name   string    `path:"name" maxLength:"63" doc:"name of the VM"`
	Tenant string    `query:"tenant" maxLength:"63" doc:"tenant of the VM; default: default"`
	Tail   int       `query:"tail" minimum:"1" maximum:"10000" default:"100" doc:"maximum number of matching lines, counted from the end"`
	Grep   string    `query:"grep" maxLength:"512" doc:"regular expression (RE2) that lines must match"`
	Since  time.Time `query:"since" doc:"omit output known to be older than this time"`
}

func (s *Server) registerConsoles() error {
	right := authz.Right{Verb: authz.Console, Kind: api.KindVM, Scope: authz.ScopeTenant}
	return errors.Join(
		handle(s, route{method: http.MethodGet, path: "/v1/vms/{name}/console", right: right, console: api.ConsoleSerial,
			media: "application/octet-stream", status: http.StatusSwitchingProtocols, summary: "Connect to a VM's serial console",
			about: "A WebSocket whose binary messages carry the console's bytes. It closes with status 4001 when the VM moves to another " +
				"node; reconnect to continue."},
			(*exchange).console),
		handle(s, route{method: http.MethodGet, path: "/v1/vms/{name}/vnc", right: right, console: api.ConsoleVNC,
			media: "application/octet-stream", status: http.StatusSwitchingProtocols, summary: "Connect to a VM's display (VNC)",
			about: "A WebSocket whose binary messages carry RFB (RFC 6143) without authentication, compatible with noVNC. The " +
				"subprotocol is binary. It closes with status 4001 when the VM moves to another node."},
			(*exchange).display),
		handle(s, route{method: http.MethodPost, path: "/v1/vms/{name}/console-ticket", right: right, body: ticketBody{}, bytes: VerbBytesMax,
			answer: api.ConsoleTicket{}, status: http.StatusCreated, summary: "Create a single-use console ticket",
			about: "Lets a browser open the console on any node without a key. The ticket is not stored or logged: the issuing node " +
				"keeps its hash in memory for 30 seconds."},
			(*exchange).issueTicket),
		handle(s, route{method: http.MethodGet, path: "/v1/vms/{name}/screenshot", right: right, media: "image/png",
			summary: "Take a screenshot of a VM's display"},
			(*exchange).screenshot),
		handle(s, route{method: http.MethodGet, path: "/v1/vms/{name}/log", right: right, answer: api.ConsoleLog{},
			summary: "Search a VM's serial console log"},
			(*exchange).consoleLog))
}

func (x *exchange) screenshot(in *ticketInput) error {
	vm, instance, err := x.placedVM(in.Name)
	if err != nil {
		return err
	}
	picture, err := x.s.cfg.Consoles.Screenshot(x.ctx(), vm, instance)
	if err != nil {
		return err
	}
	h := x.w.Header()
	h.Set("Content-Type", "image/png")
	h.Set("Content-Length", strconv.Itoa(len(picture)))
	x.w.WriteHeader(http.StatusOK)
	_, _ = x.w.Write(picture)
	return nil
}

func (x *exchange) consoleLog(in *logInput) error {
	vm, instance, err := x.placedVM(in.Name)
	if err != nil {
		return err
	}
	log, err := x.s.cfg.Consoles.Log(x.ctx(), vm, instance, api.LogQuery{Tail: in.Tail, Grep: in.Grep, Since: in.Since})
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, log)
}
