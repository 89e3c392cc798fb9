package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/debvisor/debvisor/api"
)

func TestExitStatusSaysWhatHappened(t *testing.T) {
	t.Parallel()
	for code, want := range map[api.Code]int{
		api.CodeNotFound: 3, api.CodeConflict: 4, api.CodeForbidden: 5, api.CodeUnauthenticated: 5, api.CodeInvalid: 1, api.CodeInternal: 1,
	} {
		f := newFakeCluster(t, map[string]any{"GET /v1/tenants/x": api.Errorf(code, "an answer")})
		got := f.command(t, "tenant", "show", "x")
		if got.status != want {
			t.Errorf("code %s: status %d, want %d", code, got.status, want)
		}
		if !strings.HasPrefix(got.err, "error: an answer") || !strings.Contains(got.err, "request ID: req-1") || got.out != "" {
			t.Errorf("code %s: standard error %q, output %q", code, got.err, got.out)
		}
	}
	for err, want := range map[error]int{
		nil: 0, api.Errorf(api.CodeUnavailable, "x"): 6, api.Errorf(api.CodeUnknown, "x"): 6, api.Errorf(api.CodeNoLeader, "x"): 6,
		fmt.Errorf("wrapped: %w", api.Errorf(api.CodeConflict, "x")): 4, context.Canceled: 130, io.ErrUnexpectedEOF: 1,
	} {
		if got := statusOf(err); got != want {
			t.Errorf("statusOf(%v) = %d, want %d", err, got, want)
		}
	}
}

func TestUnreachableClusterIsUnavailable(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	l.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // one try is enough
	a := newApp(strings.NewReader(""), io.Discard, io.Discard, func(name string) string { return map[string]string{"DEBVISOR_ADDR": address}[name] })
	if status := run(ctx, a, []string{"vm", "list"}); status != statusUnavailable {
		t.Errorf("status %d, want %d", status, statusUnavailable)
	}
}

// What a node says to programs that speak HTTP is of no use to somebody who types.
func TestWhoIsNotSignedInIsToldTheCommandAlone(t *testing.T) {
	t.Parallel()
	refused := api.Errorf(api.CodeUnauthenticated, "no valid key").Do("send Authorization: Bearer KEY")
	got := newFakeCluster(t, map[string]any{"GET /v1/tenants/x": refused}).command(t, "tenant", "show", "x")
	if !strings.HasPrefix(got.err, "error: no valid key; sign in with debvisor login, or set DEBVISOR_KEY") {
		t.Errorf("it is told %q", got.err)
	}
}

func TestTheVersionIsAFlagToo(t *testing.T) {
	t.Parallel()
	if got := runIn(t, nil, "--version"); got.status != statusDone || got.out != "debvisor "+version+"\n" {
		t.Errorf("--version: status %d, %q %q", got.status, got.out, got.err)
	}
}

func TestWrongCommandLinesSayWhatWasMeant(t *testing.T) {
	t.Parallel()
	tests := []struct{ args, want string }{
		{"vn list", `did you mean "vm"?`},
		{"vm lst", `did you mean "list"?`},
		{"vm list --lable a=b", "did you mean --label?"},
		{"vm list --label a", `invalid label "a": expected key=value`},
		{"vm list extra", `unexpected argument "extra"`},
		{"vm show", "missing argument NAME"},
		{"vm list -o jsn", `did you mean "json"?`},
		{"why vm", `invalid object "vm": expected KIND/NAME`},
		{"why vn/web", `did you mean "vm"?`},
		{"network create lan", `the bridge driver requires --bridge`},
		{"network create lan --span cluster", `--span requires --driver nat`},
		{"network create lan --subnet 10.3.0.0/24", `--driver nat`},
		{"vm create web --memory 1XB", `"1XB" is not a size`},
		{"vm create web --pool fast", "--pool fast requires --image or --disk"},
		{"events --kind vmm", `did you mean "vm"?`},
		{"plan", `required flag(s) "file" not set`},
		{"vm create web --iso x", "use --cdrom"},
		{"vm disk resize web root +1G --size 2G", `unexpected argument "+1G"`},
		{"health vm/a vm/b", `unexpected argument "vm/b"`},
		{"vm snapshot web before", "vm snapshot create VM"},
		{"node confirm-off", "missing argument NAME"},
	}
	for _, tt := range tests {
		t.Run(tt.args, func(t *testing.T) {
			t.Parallel()
			got := runIn(t, nil, strings.Fields(tt.args)...)
			if got.status != statusUsage || !strings.Contains(got.err, tt.want) {
				t.Errorf("status %d, want %d; standard error %q, want %q in it", got.status, statusUsage, got.err, tt.want)
			}
		})
	}
}

// walk calls f for every command.
func walk(cmd *cobra.Command, f func(*cobra.Command)) {
	f(cmd)
	for _, sub := range cmd.Commands() {
		walk(sub, f)
	}
}

func newRoot() *cobra.Command {
	return rootCommand(newApp(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" }))
}

func TestEveryCommandHasHelpWithAnExampleAndExitStatuses(t *testing.T) {
	t.Parallel()
	walk(newRoot(), func(cmd *cobra.Command) {
		if cmd.Example == "" || cmd.Short == "" {
			t.Errorf("%s has no example or no short help", cmd.CommandPath())
		}
		if !strings.Contains(cmd.Long, "Exit status: 0 success, 1 error, 2 usage, 3 not found, 4 conflict") {
			t.Errorf("the help of %s does not tell its exit statuses", cmd.CommandPath())
		}
		if strings.HasSuffix(cmd.Short, ".") || strings.Contains(cmd.Short, "\n") {
			t.Errorf("%s: short help %q is no single phrase", cmd.CommandPath(), cmd.Short)
		}
		if strings.HasPrefix(cmd.CommandPath(), "debvisor completion") {
			return // cobra's own words
		}
		for line := range strings.Lines(cmd.Long + "\n" + cmd.Example + "\n" + cmd.UsageString()) {
			if n := columns(strings.TrimSuffix(line, "\n")); n > widthDefault {
				t.Errorf("%s: a line of its help has %d columns: %s", cmd.CommandPath(), n, line)
			}
		}
	})
}

// TestSecretsAreNeverArguments looks for flags that would show in lists of
// processes.
func TestSecretsAreNeverArguments(t *testing.T) {
	t.Parallel()
	walk(newRoot(), func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			namesFile := cmd.CommandPath() == "debvisor license issue" && f.Name == "key"
			if slices.Contains([]string{"key", "passphrase", "password", "secret"}, f.Name) && !namesFile {
				t.Errorf("%s takes a secret as --%s", cmd.CommandPath(), f.Name)
			}
		})
	})
}

// unplanned are commands that change something and have no --plan, each with
// the reason.
func unplanned() map[string]string {
	return map[string]string{
		"image upload":    "sends bytes; the image and its checksum are there already",
		"cluster backup":  "changes nothing in the cluster",
		"security scan":   "changes nothing",
		"vuln match":      "needs no cluster",
		"vuln sbom":       "changes nothing",
		"vuln scan":       "only records what it finds",
		"cluster restore": "makes a cluster that is not there yet",
		"recover":         "acts on a node that is stopped; --look only looks",
		"reset":           "acts on a node that is stopped, and deletes nothing",
		"vm export":       "writes files here",
		"audit export":    "writes a file here",
		"image export":    "writes files here",
		"login":           "begins a session, and keeps it here",
		"logout":          "ends the session that is kept here",
		"node log-level":  "changes a running process, not the state",
		"local vm start":  "acts while no leader could answer a plan",
		"local vm stop":   "acts while no leader could answer a plan",

		"monitoring export": "writes files here",
		"metric add":        "changes no replicated state",
		"metric delete":     "changes no replicated state",
		"metric query":      "changes nothing",
		"network check":     "changes nothing",
		"cost power":        "changes nothing",
		"system export":     "writes a file here",
		"system import":     "merges history, which is no replicated state",

		"license keygen": "writes files here",
		"catalog build":  "writes a file here",
		"selftest":       "deletes all that it creates, and --fence shows its plan before it asks",
		"app search":     "changes nothing",
		"license issue":  "writes a file here",

		"mcp":                  "only proposes, and a proposal shows its plan before the approval",
		"host-network confirm": "keeps a change whose plan was shown",
		"host-network cancel":  "reverts a change whose plan was shown",
		"local key create":     "acts for root alone, when nobody has a key to ask for a plan with",
	}
}

// looking are the commands that only show something.
func looking() []string {
	return []string{"list", "show", "simulate", "status", "wait", "verify", "why", "history", "diff", "events", "plan", "doctor", "version", "stats", "top", "log", "console",
		"copies", "catalog", "ip", "ssh", "profile", "check-ssh", "inventory", "mounts", "hardware", "encryption",
		"features", "findings", "fingerprint", "report", "unused", "unassigned", "disks",
		"health", "eval", "logs", "next", "graph", "versions", "drift", "files", "extract", "replay", "who", "analyze",
		"report", "energy", "export", "pricing", "diagnose", "updates", "pprof", "support-bundle",
		"screenshot", "info", "get", "domains", "usage", "can-i", "why-denied", "test", "whoami", "agent", "supervisor", "dev", "init", "join", "help", "bash", "zsh", "fish", "powershell"}
}

func TestChangesCanBePlannedAndListsWatched(t *testing.T) {
	t.Parallel()
	walk(newRoot(), func(cmd *cobra.Command) {
		name := strings.TrimPrefix(cmd.CommandPath(), "debvisor ")
		if cmd.HasSubCommands() || cmd.Hidden {
			return
		}
		planned := cmd.Flags().Lookup("plan") != nil
		startsTask := name == "backup test" || name == "backup verify" || name == "alert test" || name == "failover test"
		computed := name == "trend list" || name == "anomaly list" // from history, which sends no events
		shows := slices.Contains(looking(), cmd.Name()) && !startsTask || name == "installer check"
		if planned == (shows || unplanned()[name] != "") {
			t.Errorf("%s: has --plan: %v", cmd.CommandPath(), planned)
		}
		computed = computed || name == "device list"  // from scans on request
		computed = computed || name == "owner list"   // also from the time: a key expires without an event
		computed = computed || name == "standby list" // likewise: the possible loss grows without an event
		computed = computed || name == "vuln list"    // likewise: a score expires without an event
		computed = computed || name == "vsphere list" // from another system
		lists := cmd.Name() == "list" && name != "local vm list" && !computed || cmd.Name() == "top" || name == "cluster status"
		if lists != (cmd.Flags().Lookup("watch") != nil) {
			t.Errorf("%s: a list: %v, has --watch: %v", cmd.CommandPath(), lists, !lists)
		}
	})
}

func TestKeyComesFromEnvironmentOrFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte("dvk_file_x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		env  map[string]string
		want string
	}{
		{map[string]string{}, ""},
		{map[string]string{"DEBVISOR_KEY": " dvk_env_x "}, "dvk_env_x"},
		{map[string]string{"DEBVISOR_KEY_FILE": file}, "dvk_file_x"},
		{map[string]string{"DEBVISOR_KEY": "dvk_env_x", "DEBVISOR_KEY_FILE": file}, "dvk_env_x"},
	}
	for _, tt := range tests {
		a := newApp(strings.NewReader(""), io.Discard, io.Discard, func(name string) string { return tt.env[name] })
		if got, err := a.key(); err != nil || got != tt.want {
			t.Errorf("key with %v = %q, %v; want %q", tt.env, got, err, tt.want)
		}
	}
	a := newApp(strings.NewReader(""), io.Discard, io.Discard, func(name string) string { return map[string]string{"DEBVISOR_KEY_FILE": file + "x"}[name] })
	if _, err := a.key(); err == nil {
		t.Error("a missing key file is no error")
	}
}

func TestCompletionKnowsTheClustersNames(t *testing.T) {
	t.Parallel()
	f := cannedCluster(t)
	tests := []struct {
		args []string
		want []string
	}{
		{[]string{"vm", "show", ""}, []string{"web", "a-name-that-is"}},
		{[]string{"vm", "show", "w"}, []string{"web"}},
		{[]string{"vm", "create", "x", "--image", ""}, []string{"tiny"}},
		{[]string{"why", ""}, []string{"vm/", "node/"}},
		{[]string{"why", "vm/"}, []string{"vm/web"}},
		{[]string{"node", "cordon", ""}, []string{"node1"}},
		{[]string{"vm", "list", "-o", ""}, []string{"wide", "yaml"}},
	}
	for _, tt := range tests {
		got := f.command(t, append([]string{"__complete"}, tt.args...)...)
		for _, want := range tt.want {
			if !strings.Contains(got.out, want) {
				t.Errorf("completion of %q lacks %q: %s", tt.args, want, got.out)
			}
		}
	}
	if got := f.command(t, "__complete", "vm", "show", "w"); strings.Contains(got.out, "a-name") {
		t.Errorf("completion of w offers names that do not begin so: %s", got.out)
	}
}
