// Package ipmi speaks to management boards over the network as IPMI 2.0 has it, through
// Debian's ipmitool: its encrypted sessions only ("lanplus"). Commands are sent as their
// numbers, whose answers no version of the program words anew.
//
// It is tested against OpenIPMI's simulator, and unproven on hardware.
package ipmi

import (
	"context"
	"encoding/hex"
	"errors"
	"net/netip"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/bmctext"
	"github.com/debvisor/debvisor/plugins"
)

// Config is where a board is, and how to prove oneself to it.
type Config struct {
	At       netip.AddrPort
	User     string
	Password func(ctx context.Context) ([]byte, error) // asked for each call
	Program  string                                    // empty: ipmitool, as it is found
}

// passwordMax is how long IPMI 2.0 lets a password be.
const passwordMax = 20

// Numbers of commands: function, command, data. See tables 28-3, 28-4 and 20-10 of the
// specification of IPMI 2.0.
var (
	getChassisStatus = []string{"0x00", "0x01"}
	getSystemGUID    = []string{"0x06", "0x37"}
	chassisControl   = map[string][]string{
		api.BoardOff:   {"0x00", "0x02", "0x00"},
		api.BoardOn:    {"0x00", "0x02", "0x01"},
		api.BoardReset: {"0x00", "0x02", "0x03"},
	}
)

// ciphers are the suites that are tried, the better one first. Older boards have only the
// other.
var ciphers = []string{"17", "3"}

// Board is one management board.
type Board struct {
	config Config
	cipher atomic.Int32 // index in ciphers of the one that it took last
}

// New makes the way to a board. Nothing is asked yet.
func New(c Config) *Board { return &Board{config: c} }

var _ plugins.Board = (*Board)(nil)

// Power implements plugins.Board.
func (b *Board) Power(ctx context.Context) (string, error) {
	answer, err := b.ask(ctx, getChassisStatus)
	if err != nil {
		return "", err
	}
	return powerOf(answer)
}

func powerOf(answer []byte) (string, error) {
	switch {
	case len(answer) < 3:
		return "", senseless()
	case answer[0]&1 == 1: // "System power is on"
		return api.PowerOn, nil
	}
	return api.PowerOff, nil
}

// Identity implements plugins.Board.
func (b *Board) Identity(ctx context.Context) (string, error) {
	answer, err := b.ask(ctx, getSystemGUID)
	if api.CodeOf(err) == api.CodeInvalid {
		return "", nil // the command is optional
	}
	if err != nil {
		return "", err
	}
	return identityOf(answer)
}

func identityOf(answer []byte) (string, error) {
	if len(answer) != 16 {
		return "", senseless()
	}
	text := hex.EncodeToString(answer)
	return strings.Join([]string{text[:8], text[8:12], text[12:16], text[16:20], text[20:]}, "-"), nil
}

// Switch implements plugins.Board.
func (b *Board) Switch(ctx context.Context, action string) error {
	command, ok := chassisControl[action]
	if !ok {
		return api.Invalid("action", "invalid value %q", action)
	}
	if action == api.BoardOff {
		return b.powerOff(ctx)
	}
	have, err := b.Power(ctx)
	switch {
	case err != nil:
		return err
	case have == action: // on and off are named alike
		return nil
	case have == api.PowerOff && action == api.BoardReset:
		return api.Errorf(api.CodeConflict, "the host is powered off").Do("power it on instead")
	}
	_, err = b.ask(ctx, command)
	return err
}

// powerOff reads the state only after a failure, because each command costs a session, and fencing waits for it.
func (b *Board) powerOff(ctx context.Context) error {
	_, err := b.ask(ctx, chassisControl[api.BoardOff])
	if api.CodeOf(err) == api.CodeUnavailable { // a BMC may refuse the command while the machine is off
		if have, _ := b.Power(ctx); have == api.PowerOff {
			return nil
		}
	}
	return err
}

// ask sends one command, and returns the bytes of the answer.
func (b *Board) ask(ctx context.Context, command []string) ([]byte, error) {
	program := b.config.Program
	if program == "" {
		found, err := exec.LookPath("ipmitool")
		if err != nil {
			return nil, api.Errorf(api.CodeUnavailable, "ipmitool is not installed on this node").Do("install the Debian package ipmitool on every node")
		}
		program = found
	}
	password, err := b.config.Password(ctx)
	if err != nil {
		return nil, err
	}
	text := strings.TrimRight(string(password), "\r\n")
	if text == "" || len(text) > passwordMax || strings.ContainsAny(text, "\r\n\x00") {
		return nil, api.Errorf(api.CodeForbidden, "the BMC password must be a single line of 1 to %d characters", passwordMax).
			Do("store the correct password in the secret")
	}
	for i := int(b.cipher.Load()); ; i++ {
		args := append([]string{"-I", "lanplus", "-H", b.config.At.Addr().String(), "-p", strconv.Itoa(int(b.config.At.Port())), "-U", b.config.User,
			"-C", ciphers[i], "-L", "OPERATOR", "-N", "1", "-R", "2", "-v", "-f", "/dev/stdin", "raw"}, command...)
		out, err := plugins.FeedProgram(ctx, plugins.BoardCallMax, text+"\n", program, args...)
		if err != nil && i+1 < len(ciphers) && sessionRefused(plugins.Complaint(err)) {
			continue
		}
		if err != nil {
			return nil, explain(err, bmctext.Quote(reasonOf(plugins.Complaint(err)), b.config.User, text))
		}
		b.cipher.Store(int32(i)) // #nosec G115 -- one of two
		return readAnswer(out)
	}
}

// sessionRefused reports whether the BMC answered but opened no session, so that the command was not sent and another
// cipher suite may work. BMCs reject a suite with many different status codes, so only the failures that no suite can fix
// are excluded: retrying a wrong password would reach the BMC's lockout sooner, and retrying a silent BMC would delay failover.
func sessionRefused(complaint string) bool {
	return strings.Contains(complaint, "Unable to establish IPMI v2 / RMCP+ session") && !loginRejected(complaint) &&
		!strings.Contains(complaint, "Get Channel Authentication Capabilities")
}

func loginRejected(complaint string) bool {
	return strings.Contains(complaint, "RAKP 2 HMAC is invalid") || strings.Contains(complaint, "unauthorized name")
}

// readAnswer reads the bytes that ipmitool prints: two digits each, with blanks between them.
func readAnswer(out []byte) ([]byte, error) {
	var answer []byte
	for word := range strings.FieldsSeq(string(out)) {
		one, err := hex.DecodeString(word)
		if err != nil || len(one) != 1 {
			return nil, senseless()
		}
		answer = append(answer, one[0])
	}
	return answer, nil
}

func senseless() error {
	return api.Errorf(api.CodeUnavailable, "the BMC sent an invalid response").Do("check that it supports IPMI 2.0, and restart the BMC")
}

// reasonOf drops the progress messages before the first failure that ipmitool prints.
func reasonOf(complaint string) string {
	if at := failure.FindStringIndex(complaint); at != nil {
		return complaint[at[0]:]
	}
	return ""
}

var failure = regexp.MustCompile(`Unable to send RAW|Error in open session|RAKP \d (HMAC|message)|Set Session Privilege Level`)

// explain turns what ipmitool prints into an error for people.
func explain(err error, quote string) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	switch said := plugins.Complaint(err); {
	case loginRejected(said):
		return api.Errorf(api.CodeForbidden, "the BMC rejected the username or password%s", quote).Do("check the BMC's user and secret")
	case strings.Contains(said, "nsufficient privilege"):
		return api.Errorf(api.CodeForbidden, "the BMC denied the request%s", quote).
			Do("give the user the OPERATOR privilege on the LAN channel")
	case strings.Contains(said, "Unable to send RAW command") && strings.Contains(said, "Invalid command"):
		return api.Errorf(api.CodeInvalid, "the BMC does not support the command%s", quote)
	case strings.Contains(said, "Unable to send RAW command"):
		return api.Errorf(api.CodeUnavailable, "the BMC rejected the command%s", quote).Do("check the BMC's log")
	case sessionRefused(said):
		return api.Errorf(api.CodeUnavailable, "the BMC refuses to open a session with cipher suite 17 or 3%s", quote).
			Do("enable one of them for the OPERATOR privilege on the BMC, and check that it has a free session")
	}
	return api.Errorf(api.CodeUnavailable, "the BMC is not responding").
		Do("check that IPMI over LAN is enabled, and that this node can reach the BMC's address over UDP")
}
