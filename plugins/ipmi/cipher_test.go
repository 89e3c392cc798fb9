package ipmi_test

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

const noSession = "\nError: Unable to establish IPMI v2 / RMCP+ session"

// powerWith reads the power state through an ipmitool that fails with complaint for the cipher suites that match
// the shell pattern. It returns the suites that were tried.
func powerWith(t *testing.T, pattern, complaint string) (tried string, err error) {
	t.Helper()
	program := filepath.Join(t.TempDir(), "ipmitool")
	script := fmt.Sprintf(`#!/bin/sh
while [ "$1" != -C ]; do shift; done
echo "$2" >>"$0.tried"
case $2 in %s) echo '%s' >&2; exit 1 ;; esac
echo ' 01 00 00'
`, pattern, complaint)
	if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	_, err = way(netip.MustParseAddrPort("127.0.0.1:623"), "canary", program).Power(t.Context())
	raw, readErr := os.ReadFile(program + ".tried")
	if readErr != nil {
		t.Fatal(readErr)
	}
	return strings.Join(strings.Fields(string(raw)), " "), err
}

// The tests of this file are not parallel: a script cannot be run while a forked process has it open for writing.

func TestCipherSuite3FollowsAnyRefusedSession(t *testing.T) {
	for _, complaint := range []string{
		"Error in open session response message : invalid authentication algorithm",
		"Error in open session response message : invalid integrity algorithm",
		"Error in open session response message : no matching cipher suite",
		"Error in open session response message : invalid role",
		"Authentication algorithm 0x01 is not what we requested 0x03",
		"RAKP 2 message indicates an error : illegal parameter",
		"> RAKP 4 message has invalid integrity check value",
		"Set Session Privilege Level to OPERATOR failed",
	} {
		if tried, err := powerWith(t, "17", complaint+noSession); err != nil || tried != "17 3" {
			t.Errorf("%s: tried %s: %v", complaint, tried, err)
		}
	}
	_, err := powerWith(t, "*", "Error in open session response message : no matching cipher suite"+noSession)
	if api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "cipher suite 17 or 3") {
		t.Errorf("both suites refused: %v", err)
	}
}

func TestCipherSuite3DoesNotFollowOtherFailures(t *testing.T) {
	for complaint, want := range map[string]string{
		"> RAKP 2 HMAC is invalid" + noSession:                                      "password",
		"RAKP 2 message indicates an error : unauthorized name" + noSession:         "password",
		"Error issuing Get Channel Authentication Capabilities request" + noSession: "is not responding",
		"Unable to send RAW command (channel=0x0 netfn=0x0 lun=0x0 cmd=0x1)":        "rejected the command",
	} {
		if tried, err := powerWith(t, "17", complaint); err == nil || !strings.Contains(err.Error(), want) || tried != "17" {
			t.Errorf("%s: tried %s: %v", complaint, tried, err)
		}
	}
}

func TestErrorsQuoteTheCompletionCode(t *testing.T) {
	for reason, want := range map[string]api.Code{
		"rsp=0xd4): Insufficient privilege level":           api.CodeForbidden,
		"rsp=0xd5): Command not supported in present state": api.CodeUnavailable,
		"rsp=0xc1): Invalid command":                        api.CodeInvalid,
	} {
		_, err := powerWith(t, "*", "Loading...\nUnable to send RAW command (channel=0x0 netfn=0x0 lun=0x0 cmd=0x1 "+reason)
		if api.CodeOf(err) != want || !strings.Contains(err.Error(), reason) || strings.Contains(err.Error(), "password") {
			t.Errorf("%s: got %v", reason, err)
		}
	}
}
