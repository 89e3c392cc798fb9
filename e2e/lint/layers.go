package lint

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
)

// Module is the path of the module that is checked.
const Module = "github.com/debvisor/debvisor"

// role is a set of packages with one rule for their imports. Its lists are separated by spaces. In a pattern, "*" matches
// one directory, and a final "/..." matches a package and everything below it.
type role struct {
	name     string
	packages string // patterns
	may      string // names of roles, and patterns; everything may also import Stateless
	reason   string
}

// roles gives each package the first role that matches its path. A package may also import those of its own role above and
// below its directory.
var roles = []role{
	{"Test", "e2e/...", "*/...", "tests see everything"},
	{"Simulation", "fsm/fsmtest internal/ha/hatest internal/service/standby/standbytest", "State Simulation", "it needs no machine"},
	{"Program", "cmd/...", "agent/... api/... cluster/... cmd/... fsm internal/... plugins/...", "nothing that ships depends on tests"},
	{"Wiring", "internal/service/all internal/service/daemon/... internal/service/*/daemon internal/service/vuln/feed/daemon",
		"Driver State Cluster Control Agent Server Feature Leader Host internal/service/daemon", "only the node joins the features"},
	{"Server", "api/httpd", "State internal/service " + servedFeatures, "a feature declares its own routes"},
	{"Stateless", "api/... plugins plugins/sdk/... plugins/volumegroup internal/service/*/lib/... " +
		"internal/lib/... internal/ha/... internal/client/... internal/release", "", "everything imports it, so it needs no cluster"},
	{"Driver", "plugins/...", "", "drivers know neither each other nor the cluster"},
	{"State", "fsm", "", "Apply is a function of the state and the entry"},
	{"Control", "cluster/control", "State internal/service/copies/inventory", "the leader's core reads the state and proposes"},
	{"Agent", "agent/...", "State Agent", "an agent knows contracts, not drivers, and never decides placement"},
	{"Cluster", "cluster/...", "State Cluster", "Raft carries entries and does not know what they mean"},
	{"Leader", "internal/service/*/leader/... internal/service/vuln/feed/leader", "State Cluster Feature Control Leader",
		"a leader reads the state and proposes; it never touches a machine"},
	{"Host", "internal/service/*/host/...", "State Feature Agent Host", "a host is given its drivers, and decides nothing for the cluster"},
	{"Feature", "internal/service/...", "State Cluster Feature", "the rules of a feature need no HTTP server, loop or daemon"},
}

// servedFeatures are those that the routes for all kinds still import. The list may only shrink.
const servedFeatures = "internal/service/backup internal/service/dependents internal/service/diagnosis internal/service/flag " +
	"internal/service/image internal/service/job internal/service/license internal/service/peerlease internal/service/region " +
	"internal/service/secret internal/service/trash internal/service/update"

// applyRules are the helpers that Apply runs.
const applyRules = "internal/ha/ownership internal/lib/cmdline internal/lib/nfsrevoke internal/service/vm/lib/dedicated " +
	"internal/service/standby/lib/standbystate"

// strict lists all that some packages may import besides the standard library, whatever their role allows. The first match counts.
var strict = []struct{ packages, may, reason string }{
	{"api", "", "everything imports the domain, and Apply runs it"},
	{"fsm", "api internal/ha/timing github.com/hashicorp/go-memdb github.com/hashicorp/go-immutable-radix " + applyRules,
		"Apply is a function of the state and the entry"},
	{applyRules, "api internal/lib/lazy", "Apply shares these rules"},
	{"plugins", "api internal/lib/...", "contracts bring no library with them"},
	{"plugins/sdk/...", "plugins/sdk/... github.com/... golang.org/... google.golang.org/...", "plugins need nothing else of this module"},
	{"internal/ha/hatest", "*/...", "it simulates the whole"},
	{"internal/ha/lease internal/ha/recovery internal/ha/supervisor internal/ha/timing internal/ha/watch internal/ha/peerlease", "",
		"failover is decided by functions of events and times"},
	{"internal/ha/... cmd/supervisor", "internal/ha/... internal/lib/writebarrier golang.org/x/sys/...",
		"fencing must not wait for a disk, a cluster or a hypervisor"},
}

// importableMax is how many packages other modules can import at most. A new package goes below internal.
const importableMax = 55

// Package is what the layer check needs to know of a package.
type Package struct {
	ImportPath string
	Name       string
	Dir        string
	GoFiles    []string
	Standard   bool
	Imports    []string // of files that are not tests
	Module     *struct{ Path string }
}

// importable reports whether other modules can import the package.
func (p Package) importable() bool {
	parts := strings.Split(strings.TrimPrefix(p.ImportPath, Module+"/"), "/")
	return p.Name != "main" && len(p.GoFiles) > 0 && parts[0] != "e2e" && !slices.Contains(parts, "internal")
}

// systems are those for which the module builds: the server on Linux, the
// client commands on all of them.
var systems = []string{"linux", "darwin", "windows"}

// Packages lists the module's packages below root as `go list` sees them for
// each operating system.
func Packages(root string) ([]Package, error) {
	var all []Package
	for _, system := range systems {
		packages, err := list(root, system)
		if err != nil {
			return nil, err
		}
		all = append(all, packages...)
	}
	return all, nil
}

func list(root, system string) ([]Package, error) {
	cmd := exec.Command("go", "list", "-e", "-json=ImportPath,Name,Dir,GoFiles,Imports", "./...")
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "GOOS="+system, "CGO_ENABLED=0")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list for %s: %w: %s", system, err, stderr.Bytes())
	}
	var packages []Package
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p Package
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return packages, nil
		} else if err != nil {
			return nil, fmt.Errorf("go list for %s: %w", system, err)
		}
		packages = append(packages, p)
	}
}

// Layers checks the imports of every package against the rule of its role.
func Layers(packages []Package) []Finding {
	var found []Finding
	for _, p := range packages {
		name := strings.TrimPrefix(p.ImportPath, Module+"/")
		from, ok := roleOf(name)
		if !ok {
			found = append(found, Finding{File: name, Text: "no rule matches this package; see docs/architecture.md"})
			continue
		}
		for _, imported := range p.Imports {
			if problem := cmp.Or(strictProblem(name, imported), libraryProblem(name, imported), from.problem(name, imported)); problem != "" {
				found = append(found, Finding{File: name, Text: problem})
			}
		}
	}
	return dedupe(found)
}

// Importable checks how many packages other modules can import.
func Importable(packages []Package) []Finding {
	names := map[string]bool{}
	for _, p := range packages {
		if p.importable() {
			names[p.ImportPath] = true
		}
	}
	if len(names) <= importableMax {
		return nil
	}
	text := fmt.Sprintf("%d packages can be imported, and the limit is %d; a new package goes below internal", len(names), importableMax)
	return []Finding{{File: "go.mod", Text: text}}
}

func roleOf(name string) (role, bool) {
	for _, r := range roles {
		if matches(r.packages, name) {
			return r, true
		}
	}
	return role{}, false
}

// matches reports whether one of the patterns matches a package.
func matches(patterns, name string) bool {
	for pattern := range strings.FieldsSeq(patterns) {
		pattern, recursive := strings.CutSuffix(pattern, "/...")
		subject := name
		if recursive {
			subject = firstDirectories(name, strings.Count(pattern, "/")+1)
		}
		if ok, err := path.Match(pattern, subject); err == nil && ok {
			return true
		}
	}
	return false
}

func firstDirectories(name string, n int) string {
	parts := strings.Split(name, "/")
	return path.Join(parts[:min(n, len(parts))]...)
}

func (r role) problem(from, imported string) string {
	name, ours := strings.CutPrefix(imported, Module+"/")
	if !ours {
		return ""
	}
	to, ok := roleOf(name)
	if !ok {
		return fmt.Sprintf("imports %s, for which there is no rule", name)
	}
	related := to.name == r.name && (strings.HasPrefix(name, from+"/") || strings.HasPrefix(from, name+"/"))
	allowed := related || to.name == "Stateless" || matches(r.may, to.name) || matches(r.may, name)
	if allowed && (r.name != "Leader" || !matches("plugins/...", name)) {
		return ""
	}
	return fmt.Sprintf("imports %s (role %s), which role %s may not: %s", name, to.name, r.name, r.reason)
}

func strictProblem(from, imported string) string {
	if first, _, _ := strings.Cut(imported, "/"); !strings.Contains(first, ".") {
		return ""
	}
	name := strings.TrimPrefix(imported, Module+"/")
	for _, s := range strict {
		if !matches(s.packages, from) {
			continue
		}
		if matches(s.may, name) {
			return ""
		}
		return fmt.Sprintf("imports %s; outside the standard library it may import %s: %s", name, orNothing(strings.Fields(s.may)), s.reason)
	}
	return ""
}

func libraryProblem(from, imported string) string {
	if imported == "github.com/prometheus/prometheus/tsdb" {
		return "imports Prometheus's tsdb, which adds 12 MiB of idle memory and three cloud SDKs; use internal/service/history/lib/history"
	}
	if strings.HasPrefix(imported, "github.com/vmware/govmomi") && !matches("cmd/debvisor-vsphere/... e2e/...", from) {
		return "imports govmomi, which adds 12 MiB to a program; call debvisor-vsphere through internal/client/vsphere"
	}
	return ""
}

func orNothing(names []string) string {
	if len(names) == 0 {
		return "nothing"
	}
	return strings.Join(names, ", ")
}

func dedupe(found []Finding) []Finding {
	var out []Finding
	for _, f := range found {
		if !slices.Contains(out, f) {
			out = append(out, f)
		}
	}
	return out
}
