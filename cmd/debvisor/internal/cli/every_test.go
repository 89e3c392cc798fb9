//go:build linux

package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/debvisor/debvisor/api"
)

// reading are command lines of every command that shows something.
func reading() map[string]string {
	return map[string]string{
		"audit list": "--limit 20", "audit show": "FIRST", "audit verify": "", "why-denied": "denied-once", "policy test": "CASES", "can-i": "restart vm/web", "cluster status": "", "diff": "vm/web --from 2h",
		"balance": "", "bmc list": "", "bmc show": "node2", "certificate list": "", "certificate show": "CERTIFICATE", "doctor": "--client",
		"events": "--after 1 --limit 1", "mfa list": "", "mfa show": "eve", "firewall list": "", "firewall show": "fw", "history": "vm/web",
		"image list": "", "network check": "private",
		"image show": "tiny", "key list": "", "key show": "admin", "network list": "", "oidc list": "", "oidc show": "corp", "network show": "lan", "notifications list": "", "node domains": "node1", "node list": "",
		"node show": "node1", "node stats": "node1", "plan": "-f EXAMPLE_VM", "pool list": "", "pool show": "local",
		"secret unused": "",

		"pool stats": "local", "preferences show": "", "secret list": "", "secret show": "db/root", "secret get": "db/root", "secret-store list": "", "secret-hook list": "", "secret-hook show": "told", "secret-store show": "vault", "role list": "", "role show": "night", "session list": "", "session show": "SESSION", "simulate": "--kill node1", "drill": "", "task list": "", "task show": "TASK", "task wait": "TASK", "tenant list": "",
		"tenant show": "default", "tenant usage": "default", "top": "", "user list": "", "user show": "ada", "whoami": "", "version": "--server", "vm disk list": "web", "vm nic list": "web", "vm guest info": "web",
		"vm list": "-A", "vm log": "web", "vm show": "web", "vm snapshot list": "web", "vm snapshot show": "web one", "vm stats": "web",
		"volume list": "", "volume show": "data", "why": "vm/web", "upgrade status": "", "upgrade activate": "",
		"node log-level": "node1", "node info": "node2", "node updates": "", "cluster show": "", "integration status": "",
		"cost optimize": "", "cost power": "",
		"node hardware": "node1", "node disks": "node2", "pool mounts": "local",
		"image catalog": "", "vm ip": "web", "security scan": "--fail-on none",
		"vm copies": "web", "vm encryption": "web", "trash list": "", "trash show": "volume/gone",
	}
}

// changing are command lines of every command that changes something.
func changing() map[string]string {
	return map[string]string{
		"apply": "-f FILE", "balance": "--run", "certificate create": "ada --out CERTFILE", "certificate revoke": "CERTIFICATE",
		"cluster activate": "--to 99", "cluster arm": "", "cluster disarm": "maintenance",
		"destroy": "-f EXAMPLE_VM", "mfa reset": "eve", "firewall create": "other",
		"firewall delete": "fw", "image create": "new --file PICTURE --format raw", "image delete": "spare", "image fetch": "far", "key create": "new --role viewer",
		"key delete": "ci", "key rotate": "ci", "key set": "ci --role viewer --tenant-only default", "network create": "dmz --bridge br7", "network delete": "spare", "notifications read": "", "oidc delete": "corp", "node confirm-off": "node1",
		"node cordon": "node1", "node drain": "node1", "node renew": "node1", "node power": "node2 off", "bmc delete": "node2",
		"node label": "node1 rack=a", "node remove": "node2", "node token": "",
		"node uncordon": "node1", "pool create": "fast", "pool delete": "slow", "preferences set": "theme=dark", "secret put": "db/other --file SECRET", "secret rotate": "db/root", "secret delete": "db/root", "secret-store delete": "vault", "secret-hook delete": "told", "revert": "vm/web --to FIRST", "role delete": "night", "session delete": "SESSION", "task cancel": "TASK",
		"tenant create": "shop", "tenant delete": "team", "tenant erase": "team",
		"user forget": "ada", "user create": "new --role viewer", "user delete": "ada",
		"user password": "ada --password-file PASSWORD", "user set": "ada --disabled", "user sign-out": "ada", "vm cdrom eject": "web", "vm cdrom insert": "web other --boot-order 2", "vm clone": "idle copy",
		"vm create": "one", "vm delete": "web idle", "vm disk attach": "idle more --volume data", "vm disk detach": "idle root --delete",
		"vm disk set": "web root --boot-order 1 --cache writeback", "vm disk limit": "web root --read-iops-max 9", "vm guest fsfreeze": "web", "vm guest fsthaw": "web", "vm guest set-password": "web root --password-file SECRET",
		"vm guest set-time": "web", "vm import": "EXPORT --name back", "vm migrate": "web --copy-storage", "vm nic attach": "web lan", "vm nic detach": "web lan", "vm nic set": "web lan --link down",
		"vm restart": "web", "vm set": "web --memory 160MiB", "vm snapshot create": "web two", "vm snapshot delete": "web one", "vm snapshot prune": "web --keep 1", "vm snapshot revert": "idle one",
		"vm start": "web idle", "vm stop": "web idle", "volume clone": "data twin", "volume create": "other --size 1MiB", "volume delete": "data",
		"volume grow": "data --size 64MiB", "volume move": "data --pool slow", "volume protect": "data", "volume unprotect": "data",
		"vm rename": "idle other", "vm disk rename": "idle root system", "vm protect": "web", "vm unprotect": "web",
		"volume import": "moved --file SECRET --file-format raw",
		"pool setup":    "mirror --node node1 --disk SIM-NODE1-B --disk SIM-NODE1-C", "node wipe-disk": "node1 SIM-NODE1-D",
		"image share": "spare", "image unshare": "spare",
		"vm pause": "web", "vm resume": "web", "vm label": "web env=test", "vm disk resize": "web root --size +1GiB",
		"cluster set": "--cpu-overcommit 2", "network set": "spare --mtu 9000", "firewall set": "fw --add-ingress tcp/22",
		"pool set": "slow --copies 2", "tenant set": "team --quota-vms 3", "role set": "night --inherits viewer",
		"role create": "day --inherits viewer", "bmc set": "node2 --user root", "oidc set": "corp --scopes email",
		"bmc create":          "node1 --driver redfish --address 127.0.0.1:10 --user ops --password-secret boards/ops",
		"secret schedule":     "db/root --off",
		"secret-store set":    "vault --mount kv",
		"secret-store create": "bao --address https://bao.invalid --auth-method token --auth-file bao",
		"secret-hook create":  "db --secrets db/* --restart-vms", "secret-hook set": "told --secrets web/*",
		"image set": "spare --description Spare", "volume set": "data --size 64MiB",
		"trash restore": "volume/gone", "trash purge": "volume/gone", "secret annotate": "db/root --description Root",
	}
}

// elsewhere are commands that neither show nor change what a cluster holds, or
// that run for as long as they are let; each has tests of its own.
func elsewhere() []string {
	return []string{"user export", "secret-store test", "export", "tenant suspend", "tenant resume", "vm rebuild",
		"agent", "mfa codes", "mfa confirm", "mfa disable", "mfa enable", "audit export", "certificate renew", "cluster backup",
		"cluster restore", "dev", "image export", "image upload", "init", "join", "local backup unlock",
		"local key create", "local vm console", "local vm list",
		"local vm start", "local vm stop", "login", "logout", "password", "recover", "supervisor",
		"cluster shutdown", "cluster resume", "selftest", "vsphere list", "vsphere import",
		"cluster confirm-restore", "vm adopt-disks", "volume adopt", "volume discard", "vm recover",
		"vm ssh", "device list", "device scan", "node pprof", "support-bundle", "audit repair",
		"node failover", "node log", "node update", "oidc create", "reset", "vm adopt", "vm replicate", "vm console", "vm export",
		"vm screenshot", "cluster setup-ha", "local setup-ha", "node reboot", "upgrade refresh", "upgrade start",
		"local set-address", "certificate upload", "certificate delete", "installer check", "installer run", "installer first-boot"}
}

// TestEveryCommandSpeaksEveryFormat runs every command against a real cluster:
// tables fit 80 columns, JSON and YAML are one document of the same shape, and
// a plan changes nothing.
func TestEveryCommandSpeaksEveryFormat(t *testing.T) {
	t.Parallel()
	checkEveryCommandIsNamed(t)
	lines, _ := startDev(t, t.TempDir(), 2, "--host-commands")
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	u.furnish()
	for name, args := range reading() {
		t.Run(strings.ReplaceAll(name, " ", "-"), func(t *testing.T) { u.speaks(t, name, args, "") })
	}
	before := u.mine()
	for name, args := range changing() {
		t.Run(strings.ReplaceAll(name, " ", "-")+"--plan", func(t *testing.T) { u.speaks(t, name, args+" --plan", "changes") })
	}
	if after := u.mine(); after != before {
		t.Errorf("plans made %d entries in the journal", after-before)
	}
	t.Run("drain-plan", func(*testing.T) {
		u.must("vm create mover --memory 64MiB --image tiny")
		var mover vmRow
		decodeJSON(t, u.must("vm show mover -o json"), &mover)
		u.says("node drain "+mover.node()+" --plan", "vm default/mover would run on", "vm default/mover has local disks")
	})
	t.Run("failed-requests", u.listsReportFailedRequests)
	t.Run("examples", u.plansExamples)
	t.Run("watch", u.watches)
	t.Run("shares", u.showsManualMounts)
	t.Run("impatience", u.waits)
	t.Run("several-names", u.several)
	t.Run("completion", u.completes)
}

// checkEveryCommandIsNamed finds a command that was added without a line here.
func checkEveryCommandIsNamed(t *testing.T) {
	t.Helper()
	known := map[string]bool{}
	for name := range reading() {
		known[name] = true
	}
	for name := range changing() {
		known[name] = true
	}
	for _, name := range elsewhere() {
		known[name] = true
	}
	walk(newRoot(), func(cmd *cobra.Command) {
		name := strings.TrimPrefix(cmd.CommandPath(), "debvisor ")
		ours := !cmd.HasSubCommands() && !cmd.Hidden && !strings.HasPrefix(name, "completion") && name != "help"
		noun, _, _ := strings.Cut(name, " ")
		if ours && !known[name] && !fileExists(strings.ReplaceAll(noun, "-", "")+"_test.go") {
			t.Errorf("%s is in none of the lists, and its noun has no test file", cmd.CommandPath())
		}
		delete(known, name)
	})
	for name := range known {
		t.Errorf("there is no command %s", name)
	}
}

// user runs commands with the environment that dev wrote.
type user struct {
	t     *testing.T
	env   map[string]string
	words []string // placeholders and what they stand for

	proxied bool // the test counts and fails its requests
}

// run is one command line, at the present time. It also tries the advice that the command gives.
func (u *user) run(t *testing.T, args ...string) outputOf {
	t.Helper()
	a, got := u.runOnly(t, args)
	u.tryAdvice(t, a, args, got)
	return got
}

func (u *user) runOnly(t *testing.T, args []string) (*app, outputOf) {
	var out, errOut bytes.Buffer
	a := newApp(strings.NewReader(""), &out, &errOut, func(name string) string { return u.env[name] })
	a.fit = true // as on a terminal of 80 columns
	status := run(t.Context(), a, args)
	releaseCommands(a)
	return a, outputOf{status, out.String(), errOut.String()}
}

func (u *user) must(args string) outputOf {
	u.t.Helper()
	got := u.run(u.t, strings.Fields(args)...)
	if got.status != statusDone {
		u.t.Fatalf("debvisor %s: status %d: %s%s", args, got.status, got.out, got.err)
	}
	return got
}

const nightRole = "role \"night\" {\n  rule {\n    verbs = [\"restart\"]\n    kinds = [\"vm\"]\n  }\n}\n"

// furnish makes one of everything.
func (u *user) furnish() {
	u.t.Helper()
	dir := u.t.TempDir()
	file := func(name, text string) string { return writeIn(u.t, dir, name, text) }
	picture := file("picture", strings.Repeat("x", 4096))
	provider := file("oidc.hcl", "oidc_provider \"corp\" {\n  issuer = \"https://login.invalid\"\n  client_id = \"debvisor\"\n  grant \"ops\" {\n    roles = [\"viewer\"]\n  }\n}\n")
	store := file("store.hcl", "secret_store \"vault\" {\n  address = \"https://vault.invalid:8200\"\n  auth {\n    method = \"token\"\n    file   = \"vault\"\n  }\n}\n")
	role, password := file("role.hcl", nightRole), file("password", "canary tramway olive quartz")
	hook := file("hook.hcl", "secret_hook \"told\" {\n  secrets = [\"db/*\"]\n  restart_vms = true\n}\n")
	board := file("board.hcl", "board \"node2\" {\n  driver  = \"redfish\"\n  address = \"127.0.0.1:9\"\n  user    = \"ops\"\n  secret  = secret(\"boards/ops\")\n  manual  = true\n}\n")
	u.env["XDG_CONFIG_HOME"] = dir
	more := file("more.hcl", "tenant \"more\" {}\nvm \"extra\" {\n  cpus = 1\n  memory = \"64MiB\"\n}\n")
	for _, args := range []string{
		"network create private --driver isolated",
		"network create lan --bridge br0", "network create spare --bridge br1", "firewall create fw", "pool create slow", "tenant create team", "key create ci --role viewer",
		"user create ada --role viewer", "user password ada --password-file " + password, "login ada --password-file " + password,
		"image create other --file " + picture + " --format raw", "image create spare --file " + picture + " --format raw",
		"image create far --url https://mirror.invalid/far.qcow2 --sha256 " + strings.Repeat("ab", 32) + " --no-wait",
		"apply -f " + role, "apply --set example -f " + provider, "apply --set example -f " + store,
		"apply -f " + hook, "apply -f " + firstVM(u.t),
		"vm nic attach web lan", "vm cdrom insert web other",
		"secret put db/root --file " + password, "secret put boards/ops --file " + password, "apply --set example -f " + board,
		"volume create data --size 16MiB", "vm create idle --memory 64MiB --image tiny", "vm disk attach idle data --volume data",
		"vm snapshot create web one", "vm stop idle", "vm disk detach idle data", "vm snapshot create idle one",
		"volume create gone --size 16MiB", "volume delete gone",
		"vm export idle --to " + filepath.Join(dir, "export"),
	} {
		u.must(args)
	}
	if info, err := os.Stat(filepath.Join(dir, "export", exportManifest)); err != nil || info.Mode().Perm() != 0o600 {
		u.t.Errorf("others can read what cloud-init of an exported VM says: %v, %v", info, err)
	}
	u.enrolEve(password, file("own", "canary granite ferry lantern"))
	var history []api.HistoryItem
	if err := json.Unmarshal([]byte(u.must("history vm/web -o json").out), &history); err != nil || len(history) == 0 {
		u.t.Fatalf("history: %v", err)
	}
	var restart api.Action
	if err := json.Unmarshal([]byte(u.must("vm restart web --no-wait -o json").out), &restart); err != nil || restart.Task == nil {
		u.t.Fatalf("restart: %+v, %v", restart, err)
	}
	u.must("task wait " + restart.Task.Name)
	u.refused()
	var sessions []api.Session
	decodeJSON(u.t, u.must("session list -o json"), &sessions)
	var certificate api.IssuedCertificate
	decodeJSON(u.t, u.must("certificate create ada -o json --out "+filepath.Join(dir, "ada.pem")), &certificate)
	u.words = []string{"CERTIFICATE", certificate.Name, "CERTFILE", filepath.Join(dir, "more.pem"), "CASES", file("cases.hcl", "case \"night\" {\n  key = \"ci\"\n  verb = \"restart\"\n  kind = \"vm\"\n  expect = \"deny\"\n}\n"), "FILE", more, "PASSWORD", password, "SESSION", sessions[0].Name, "PICTURE", picture, "SECRET", file("secret", "canary horse"), "EXPORT", filepath.Join(dir, "export"), "TASK", restart.Task.Name,
		"ROLE", file("watched.hcl", strings.Replace(nightRole, "night", "watched", 1)), "LAST", string(mustJSON(u.t, history[0].Index)),
		"FIRST", string(mustJSON(u.t, history[len(history)-1].Index))}
	u.words = append(u.words, "EXAMPLE_VM", firstVM(u.t))
}

// refused is a change that ada, a viewer, asks for.
func (u *user) refused() {
	u.t.Helper()
	key, file := u.env["DEBVISOR_KEY"], u.env["DEBVISOR_KEY_FILE"]
	delete(u.env, "DEBVISOR_KEY")
	delete(u.env, "DEBVISOR_KEY_FILE")
	if got := u.run(u.t, "vm", "stop", "web", "--request-id", "denied-once"); got.status != statusForbidden {
		u.t.Fatalf("a viewer stops a VM: status %d: %s", got.status, got.err)
	}
	u.env["DEBVISOR_KEY"], u.env["DEBVISOR_KEY_FILE"] = key, file
}

// enrolEve gives another user a second factor that is not confirmed yet.
func (u *user) enrolEve(first, own string) {
	u.t.Helper()
	u.must("user create eve --role viewer")
	u.must("user password eve --password-file " + first)
	eve := &user{t: u.t, env: maps.Clone(u.env)}
	delete(eve.env, "DEBVISOR_KEY")
	delete(eve.env, "DEBVISOR_KEY_FILE")
	eve.env["XDG_CONFIG_HOME"] = u.t.TempDir()
	eve.must("login eve --password-file " + first)
	eve.must("password --current-file " + first + " --password-file " + own)
	if out := eve.must("mfa enable --password-file " + own).out; !strings.Contains(out, "otpauth://totp/") {
		u.t.Fatalf("got %s", out)
	}
}

func mustJSON(t *testing.T, v any) []byte {
	t.Helper()
	raw, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// mine counts the journal's records of changes that this user made.
func (u *user) mine() int {
	u.t.Helper()
	var records []api.Record
	if err := json.Unmarshal([]byte(u.must("audit list --limit 1000 -o json").out), &records); err != nil {
		u.t.Fatal(err)
	}
	return len(slices.DeleteFunc(records, func(r api.Record) bool { return r.By != "key:admin" }))
}

// refusedPlans are plans of what this cluster cannot do: they end with a
// status of their own, and say why.
func refusedPlans() map[string]int {
	return map[string]int{
		"cluster activate": statusConflict, "image fetch": statusConflict, "node remove": statusConflict, "task cancel": statusConflict,
	}
}

// speaks runs one command in every format. Of JSON it wants that key, unless
// it is empty.
func (u *user) speaks(t *testing.T, name, args, key string) {
	line := strings.Fields(name + " " + strings.NewReplacer(u.words...).Replace(args))
	var fromJSON, fromYAML any
	for _, format := range formats() {
		got := u.run(t, append(slices.Clone(line), "-o", format)...)
		if want := refusedPlans()[name]; want != 0 && key != "" {
			if got.status != want || !strings.HasPrefix(got.err, "error: ") {
				t.Errorf("-o %s: status %d, want %d: %s", format, got.status, want, got.err)
			}
			return
		}
		if got.status != statusDone || got.out == "" {
			t.Fatalf("debvisor %s -o %s: status %d: %s%s", strings.Join(line, " "), format, got.status, got.out, got.err)
		}
		var err error
		switch format {
		case formatTable:
			if name != "vm log" { // those are lines of the guest
				fits(t, got.out)
			}
		case formatJSON:
			err = json.Unmarshal([]byte(got.out), &fromJSON)
		case formatYAML:
			err = yaml.Unmarshal([]byte(got.out), &fromYAML)
		}
		if err != nil {
			t.Errorf("-o %s is no single document: %v\n%s", format, err, got.out)
		}
	}
	u.reportsFailedRequests(t, name, line)
	switch name {
	case "balance":
		key = "summary" // there is nothing to even out
	case "vm import", "volume import":
		key = "images" // it takes several requests
	}
	a, b := shape(fromJSON), shape(fromYAML)
	for try := 0; a != b && try < 5 && slices.Contains(looking(), line[len(strings.Fields(name))-1]); try++ { // a task that is tried again changed in between
		fromJSON, fromYAML = nil, nil
		errs := errors.Join(json.Unmarshal([]byte(u.run(t, append(slices.Clone(line), "-o", formatJSON)...).out), &fromJSON),
			yaml.Unmarshal([]byte(u.run(t, append(slices.Clone(line), "-o", formatYAML)...).out), &fromYAML))
		if errs != nil {
			t.Fatal(errs)
		}
		a, b = shape(fromJSON), shape(fromYAML)
	}
	if a != b || !strings.Contains(a, key) {
		t.Errorf("JSON has %s, YAML %s; want the same, with %q", a, b, key)
	}
}

// fits checks that no line is wider than a terminal usually is.
func fits(t *testing.T, out string) {
	t.Helper()
	for line := range strings.Lines(out) {
		if n := columns(strings.TrimSuffix(line, "\n")); n > widthDefault {
			t.Errorf("a line has %d columns: %s", n, line)
		}
	}
}

// shape names the fields of an object, or of the first object of a list.
func shape(v any) string {
	switch v := v.(type) {
	case []any:
		if len(v) == 0 {
			return "[]"
		}
		return "[" + shape(v[0]) + "]"
	case map[string]any:
		var names []string
		for k := range v {
			names = append(names, k)
		}
		slices.Sort(names)
		return "{" + strings.Join(names, " ") + "}"
	}
	return "?"
}

// sessionOf is the name of the session that furnish began.
func sessionOf(u *user) string { return u.words[slices.Index(u.words, "SESSION")+1] }

// several checks commands with more than one name: each is planned and carried
// out, and programs get one document.
func (u *user) several(t *testing.T) {
	var plans []api.Plan
	decodeJSON(t, u.must("vm start web idle --plan -o json"), &plans)
	if len(plans) != 2 {
		t.Errorf("plans of two VMs are %d", len(plans))
	}
	if out := u.must("vm delete web idle --plan").out; !strings.Contains(out, "- vm default/web") || !strings.Contains(out, "- vm default/idle") {
		t.Errorf("the plan of deleting two VMs lacks one:\n%s", out)
	}
	u.must("tenant create one")
	u.must("tenant create two")
	u.must("tenant create three")
	var gone []removed
	decodeJSON(t, u.must("tenant delete one two -o json"), &gone)
	if len(gone) != 2 || gone[1] != (removed{Kind: "tenant", Name: "two", Deleted: true}) {
		t.Errorf("two deletions are %+v", gone)
	}
	var last removed
	decodeJSON(t, u.must("tenant delete three -o json"), &last)
	if got := u.run(t, "tenant", "delete", "nobody", "-o", "json"); got.status != statusNotFound || got.out != "" || !last.Deleted {
		t.Errorf("deleting nobody: status %d, output %q; deleting one: %+v", got.status, got.out, last)
	}
}

// waits gives up waiting for a task, which is told apart from nodes that do not answer.
func (u *user) waits(t *testing.T) {
	got := u.run(t, "image", "create", "beyond", "--url", "https://mirror.invalid/beyond.qcow2", "--sha256", strings.Repeat("cd", 32), "--timeout", "2s")
	if got.status != statusUnavailable || !strings.Contains(got.err, "has not finished") || !strings.Contains(got.err, "debvisor task wait ") {
		t.Errorf("status %d: %s", got.status, got.err)
	}
}

func decodeJSON(t *testing.T, got outputOf, into any) {
	t.Helper()
	if err := json.Unmarshal([]byte(got.out), into); err != nil {
		t.Fatalf("output is not what was expected: %v\n%s", err, got.out)
	}
}

// completes asks for the names that a shell would offer, for every command
// that takes one and for the flags that name objects.
func (u *user) completes(t *testing.T) {
	task := u.words[slices.Index(u.words, "TASK")+1]
	names := map[string]string{
		"vm": "web", "image": "tiny", "network": "lan", "firewall": "fw", "pool": "slow", "volume": "data", "tenant": "team", "key": "ci",
		"role": "night", "task": task, "user": "ada", "session": sessionOf(u), "certificate": u.words[1], "oidc": "corp", "secret-store": "vault",
		"secret-hook": "told", "bmc": "node2",
		"node": "node2",
	}
	asked := 0
	offers := func(want string, args ...string) {
		t.Helper()
		asked++
		if got := u.run(t, append([]string{"__complete"}, args...)...); !slices.Contains(strings.Split(got.out, "\n"), want) {
			t.Errorf("completion of %q does not offer %q: %s", strings.Join(args, " "), want, got.out)
		}
	}
	walk(newRoot(), func(cmd *cobra.Command) {
		path := strings.Fields(cmd.CommandPath())[1:]
		_, argument, _ := strings.Cut(cmd.Use, " ")
		takesName := slices.ContainsFunc([]string{"NAME", "VM", "SOURCE"}, func(s string) bool { return strings.HasPrefix(argument, s) })
		creates := cmd.Name() == "create" || cmd.Name() == "import"
		if cmd.HasSubCommands() || !takesName || creates && !strings.HasPrefix(argument, "VM") {
			return
		}
		offers(names[path[0]], append(path, "")...)
	})
	offers("lan", "vm", "nic", "attach", "web", "")
	offers("tiny", "vm", "cdrom", "insert", "web", "")
	offers("idle", "vm", "delete", "web", "")
	if got := u.run(t, "__complete", "vm", "show", "web", ""); strings.Contains(got.out, "idle") {
		t.Errorf("completion offers a second VM where one is taken: %s", got.out)
	}
	if asked < 50 {
		t.Errorf("only %d commands take a name", asked)
	}
	for want, args := range map[string]string{
		"team": "vm list --tenant", "lan": "vm create x --network", "fw": "vm create x --firewall", "slow": "volume create x --pool", "node2": "vm migrate web --to", "tiny": "vm create x --image",
		"viewer": "key create x --role", "node1": "vm create x --node", "web": "image create x --from-vm", "data": "vm disk attach web more --volume",
	} {
		offers(want, append(strings.Fields(args), "")...)
	}
}
