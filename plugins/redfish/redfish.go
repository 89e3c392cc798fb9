// Package redfish speaks to management boards as DMTF's Redfish (DSP0266) has it: it finds
// the machine, reads its power state and its power draw, and resets it.
//
// It is tested against a server that answers as the schemas say, and unproven on hardware.
package redfish

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/bmctext"
	"github.com/debvisor/debvisor/plugins"
)

const (
	serviceRoot = "/redfish/v1/"
	answerMax   = 1 << 20 // bytes
)

// Config is where a board is, and how to prove oneself to it.
type Config struct {
	At       netip.AddrPort
	User     string
	System   string       // ID of the machine; empty: the board has one only
	Client   *http.Client // which reaches the board and nothing else, and knows its certificate
	Password func(ctx context.Context) ([]byte, error)
}

// Board is one management board.
type Board struct {
	config    Config
	wattsPath string // of the resource that last had a power reading

	last atomic.Pointer[system]
}

// New makes the way to a board. Nothing is asked yet.
func New(c Config) *Board {
	straight := *c.Client
	straight.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	c.Client = &straight
	return &Board{config: c}
}

var _ plugins.Board = (*Board)(nil)

// link is a reference to another resource.
type link struct {
	ID string `json:"@odata.id"`
}

// Power implements plugins.Board.
func (b *Board) Power(ctx context.Context) (string, error) {
	s, err := b.read(ctx)
	if err != nil {
		return "", err
	}
	return powerOf(s)
}

func powerOf(s *system) (string, error) {
	switch s.PowerState {
	case "Off":
		return api.PowerOff, nil
	case "On", "PoweringOn", "PoweringOff", "Paused":
		return api.PowerOn, nil
	}
	return "", senseless()
}

// Identity implements plugins.Board.
func (b *Board) Identity(ctx context.Context) (string, error) {
	s, err := b.recent(ctx)
	if err != nil {
		return "", err
	}
	return s.UUID, nil
}

// resetTypes are the ways to do it, the better one first.
var resetTypes = map[string][]string{
	api.BoardOn:    {"On", "ForceOn"},
	api.BoardOff:   {"ForceOff"},
	api.BoardReset: {"ForceRestart", "PowerCycle"},
}

// Switch implements plugins.Board. Right after Power has reported the opposite state, it costs one request.
func (b *Board) Switch(ctx context.Context, action string) error {
	if resetTypes[action] == nil {
		return api.Invalid("action", "invalid value %q", action)
	}
	read := b.recent
	if last := b.last.Load(); action == api.BoardReset || last != nil && last.is(action) {
		read = b.read // only a new reading justifies doing nothing
	}
	s, err := read(ctx)
	if err != nil {
		return err
	}
	have, err := powerOf(s)
	switch {
	case err != nil:
		return err
	case s.is(action):
		return nil
	case have == api.PowerOff && action == api.BoardReset:
		return api.Errorf(api.CodeConflict, "the host is powered off").Do("power it on instead")
	}
	how, err := s.resetType(action)
	if err != nil {
		return err
	}
	body, err := json.Marshal(map[string]string{"ResetType": how})
	if err != nil {
		return fmt.Errorf("encode a request: %w", err)
	}
	err = b.call(ctx, http.MethodPost, s.Actions.Reset.Target, body, nil)
	if api.CodeOf(err) == api.CodeUnavailable && action != api.BoardReset { // a BMC may refuse a state that the machine has reached since
		if now, readErr := b.read(ctx); readErr == nil && now.is(action) {
			return nil
		}
	}
	return err
}

// CheckPowerOff returns why Switch could not power the machine off, as far as the BMC shows that without trying.
func (b *Board) CheckPowerOff(ctx context.Context) error {
	s, err := b.recent(ctx)
	if err != nil || s.is(api.BoardOff) { // the allowed actions may depend on the power state
		return err
	}
	_, err = s.resetType(api.BoardOff)
	return err
}

// is reports whether an action has nothing to do. The actions on and off are named like the power states.
func (s *system) is(action string) bool {
	have, _ := powerOf(s)
	return have == action && s.PowerState != "PoweringOff"
}

func (s *system) resetType(action string) (string, error) {
	reset := s.Actions.Reset
	if reset.Target == "" {
		return "", api.Errorf(api.CodeInvalid, "the BMC offers no power control for this host").
			Do("check that the BMC user has the Operator role")
	}
	types := resetTypes[action]
	at := slices.IndexFunc(types, func(t string) bool { return len(reset.Allowed) == 0 || slices.Contains(reset.Allowed, t) })
	if at < 0 {
		return "", api.Errorf(api.CodeInvalid, "the BMC does not support this action: it offers no %s", strings.Join(types, " or "))
	}
	return types[at], nil
}

// call is request without the status.
func (b *Board) call(ctx context.Context, method, path string, body []byte, into any) error {
	_, err := b.request(ctx, method, path, body, into)
	return err
}

// request asks the board for one resource. A link can lead nowhere else: it is a path there. The status is 0 without an answer.
func (b *Board) request(ctx context.Context, method, path string, body []byte, into any) (status int, err error) {
	if !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "//") {
		return 0, senseless()
	}
	ctx, cancel := context.WithTimeout(ctx, plugins.BoardCallMax)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "https://"+b.config.At.String()+path, bytes.NewReader(body))
	if err != nil {
		return 0, senseless()
	}
	request.Header.Set("Accept", "application/json")
	request.Header.Set("OData-Version", "4.0")
	if body != nil {
		request.Header.Set("Content-Type", "application/json")
	}
	secret, err := b.config.Password(ctx)
	if err != nil {
		return 0, err
	}
	password := strings.TrimRight(string(secret), "\r\n")
	if path != serviceRoot { // which everybody may read
		request.SetBasicAuth(b.config.User, password)
	}
	response, err := b.config.Client.Do(request)
	if err != nil {
		return 0, explain(err)
	}
	defer func() { _ = response.Body.Close() }()
	raw, err := io.ReadAll(io.LimitReader(response.Body, answerMax+1))
	if err != nil {
		return 0, explain(err)
	}
	status = response.StatusCode
	switch {
	case status < 200 || status > 299:
		return status, refusal(status, bmctext.Quote(reasonOf(raw), b.config.User, password))
	case into == nil:
		return status, nil
	case len(raw) > answerMax || json.Unmarshal(raw, into) != nil:
		return status, senseless()
	}
	return status, nil
}

func senseless() error {
	return api.Errorf(api.CodeUnavailable, "the BMC sent an invalid response").Do("check that it supports Redfish, and restart the BMC")
}

// explain turns what the client says into an error for people.
func explain(err error) error {
	if ours, ok := errors.AsType[*api.Error](err); ok { // the guard, or the certificate
		return ours
	}
	if errors.Is(err, context.Canceled) {
		return err
	}
	if handshake := explainHandshake(err.Error()); handshake != nil {
		return handshake
	}
	if strings.Contains(err.Error(), "x509:") || strings.Contains(err.Error(), "tls: failed to verify") {
		return api.Errorf(api.CodeForbidden, "the BMC's certificate is not trusted").
			Do("set its fingerprint, which this command prints: openssl s_client -connect IP:443 </dev/null | openssl x509 -noout " +
				"-fingerprint -sha256")
	}
	return api.Errorf(api.CodeUnavailable, "the BMC is not responding").Do("check that this node can reach its address, and restart the BMC")
}

// explainHandshake describes the TLS failures that neither a fingerprint nor a restart of the BMC fixes, and returns nil
// for all others. It matches text because crypto/tls has no exported error types for them.
func explainHandshake(text string) error {
	const (
		newCertificate = "regenerate or replace the certificate on the BMC, then update fingerprint or ca"
		newFirmware    = `update its firmware, or set driver = "ipmi"`
	)
	switch {
	case strings.Contains(text, "x509: negative serial number"):
		return api.Errorf(api.CodeUnavailable, "the BMC's TLS certificate has a negative serial number, which is invalid").Do(newCertificate)
	case strings.Contains(text, "tls: failed to parse certificate"):
		return api.Errorf(api.CodeUnavailable, "the BMC's TLS certificate is malformed").Do(newCertificate)
	case strings.Contains(text, "tls: handshake failure"), strings.Contains(text, "tls: insufficient security"):
		return api.Errorf(api.CodeUnavailable, "the BMC rejected the TLS handshake: it probably offers only RSA key exchange or DHE").
			Do("enable ECDHE cipher suites on the BMC, %s", newFirmware)
	case strings.Contains(text, "tls: protocol version not supported"), strings.Contains(text, "unsupported protocol version"):
		return api.Errorf(api.CodeUnavailable, "the BMC does not support TLS 1.2 or later").Do("enable TLS 1.2 on the BMC, %s", newFirmware)
	}
	return nil
}
