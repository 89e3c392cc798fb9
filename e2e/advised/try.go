package advised

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Exit statuses of the CLI.
const (
	statusUsage       = 2
	statusForbidden   = 5
	statusUnavailable = 6
)

// commandTimeout only ends a command that hangs.
const commandTimeout = 2 * time.Minute

// CLI runs a command line against the state that gave the advice.
type CLI func(args ...string) (status int, output string)

var (
	// placeholder is a value or a file that only the user has.
	placeholder = regexp.MustCompile(`(^|[=/:@,])[A-Z][A-Z_-]+($|[=/:@,.])|\.\.\.|^\./`)
	usageLine   = regexp.MustCompile(`(?m)^Usage:\n  debvisor((?: [a-z][a-z0-9-]*)*)`)
	// onHost are the commands whose plan looks at the machine of the test, and not at its cluster.
	onHost = regexp.MustCompile(`^(local|audit repair|vsphere)\b`)
	// prompting are the commands that ask for a value that only the user knows.
	prompting = regexp.MustCompile(`^(secret put|password|mfa)\b`)

	helps sync.Map // by the words of a command without subcommands
)

// Try parses a command, and plans it if that is possible. It returns the refusal.
func (cli CLI) Try(c Command) error {
	help, err := cli.parse(c.Words)
	if err != nil {
		return fmt.Errorf("the advised %q does not parse: %w\nadvice: %s", c, err, c.Source)
	}
	line := strings.Join(c.Words, " ")
	complete := !slices.ContainsFunc(c.Words, placeholder.MatchString) && !prompting.MatchString(line) && !slices.Contains(c.Words, "--help")
	if c.Later || !complete || !hasFlag(help, "--plan") || onHost.MatchString(line) {
		return nil
	}
	status, output := cli(append(slices.Clone(c.Words), "--plan")...)
	switch {
	case status == 0:
	case c.Mention && status == statusUsage:
	case status == statusForbidden: // the reader passes it on to an administrator
	case c.AfterManual && status == statusUnavailable: // the manual step brings back what does not answer
	default:
		return fmt.Errorf("the advised %q is refused (status %d): %s\nadvice: %s", c, status, strings.TrimSpace(output), c.Source)
	}
	return nil
}

// parse looks the command and its flags up in the help. Values may be placeholders, so the CLI cannot parse them itself.
func (cli CLI) parse(words []string) (help string, _ error) {
	help, err := cli.help(words)
	if err != nil {
		return "", err
	}
	for _, word := range words {
		if word == "--" {
			break
		}
		if name, _, _ := strings.Cut(word, "="); strings.HasPrefix(name, "--") && !hasFlag(help, name) {
			return "", fmt.Errorf("unknown flag %s", name)
		}
	}
	return help, nil
}

func (cli CLI) help(words []string) (string, error) {
	var path []string
	for _, word := range words {
		if strings.HasPrefix(word, "-") {
			break
		}
		path = append(path, word)
		if help, known := helps.Load(strings.Join(path, " ")); known {
			return help.(string), nil
		}
	}
	status, help := cli(append(path, "--help")...)
	usage := usageLine.FindStringSubmatch(help)
	if status != 0 || usage == nil {
		return "", errors.New(strings.TrimSpace(help))
	}
	if !strings.Contains(help, " [command]") {
		helps.Store(strings.TrimSpace(usage[1]), help)
	}
	return help, nil
}

func hasFlag(help, name string) bool {
	_, flags, _ := strings.Cut(help, "Flags:\n")
	return regexp.MustCompile(`(?m)^ {2,6}(-\w, )?` + regexp.QuoteMeta(name) + `[ \[]`).MatchString(flags)
}

// Program returns a CLI that runs a built program against a handler of the API, with an API key.
func Program(t testing.TB, binary string, handler http.Handler, key string) CLI {
	return func(args ...string) (int, string) {
		server := httptest.NewTLSServer(handler)
		defer server.Close()
		home := t.TempDir()
		ca := filepath.Join(home, "ca.pem")
		if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
			return -1, err.Error()
		}
		ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
		defer cancel()
		cmd := exec.CommandContext(ctx, binary, args...)
		cmd.Dir = home
		cmd.Env = []string{"HOME=" + home, "DEBVISOR_ADDR=" + server.Listener.Addr().String(), "DEBVISOR_CACERT=" + ca,
			"DEBVISOR_KEY=" + key, "DEBVISOR_TIMEOUT=" + commandTimeout.String()}
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState == nil {
			return -1, err.Error()
		}
		return cmd.ProcessState.ExitCode(), string(out)
	}
}
