package lint

import (
	"bytes"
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

// layer is a set of packages with one rule for their imports. Its lists are separated by spaces. In a pattern, "*" matches
// one directory, and a final "/..." matches a package and everything below it.
type layer struct {
	name      string
	packages  string // patterns
	may       string // names of layers, and patterns
	libraries string // modules besides the standard library, or anyLibrary
	reason    string
}

const anyLibrary = "*"

// applyRules are the helpers that Apply runs.
const applyRules = "internal/lib/cmdline internal/lib/nfsrevoke internal/service/vm/lib/dedicated internal/service/standby/lib/standbystate"

// A package below lib needs no cluster state. It is a Helper, and imports only api and other helpers, unless it is listed here.
const (
	// These also import shared packages below api, e.g. api/spec.
	libVocabulary = "internal/lib/schema internal/service/app/lib/appcatalog internal/service/history/lib/querylimit"
	// These also import the contracts or formats in plugins.
	libLibraries = "internal/lib/diskio internal/lib/ranges internal/lib/sparse internal/lib/thin " +
		"internal/service/backup/lib/clusterbackup internal/service/san/lib/volumegroup internal/service/vm/lib/starttime " +
		"internal/service/backup/lib/unusual internal/service/vmimport/lib/vmsource/..."
	// These implement such a contract on a host.
	libAdapters = "internal/service/forward/lib/floating internal/service/san/lib/*"
)

// Sets of layers that several rules allow.
const (
	basics      = "api Helper Vocabulary "
	stateful    = basics + "fsm Engine Library Failover plugins "
	belowDaemon = "api/... fsm ha/... plugins/... cluster/... agent/... internal/... "

	adapterImports = basics + "plugins Library plugins/sdk ha/cgroup ha/process"
	adapterReason  = "adapters do not know each other, nor the cluster that they serve"
)

// layers puts each package into the first layer that matches it. Within a layer, a package may also import the packages
// above and below its own directory.
var layers = []layer{
	{"Test", "e2e/...", "*/...", anyLibrary, "tests see everything, and nothing that ships depends on them"},
	{"Simulation", "fsm/fsmtest ha/hatest internal/service/standby/standbytest",
		"api fsm Helper Failover internal/service/standby/standbytest", anyLibrary,
		"a simulation drives production rules without a machine"},

	{"Domain", "api", "", "", "everything may import the domain, and Apply runs it"},
	{"State", "fsm", "api ha/ownership ha/timing " + applyRules, "github.com/hashicorp/go-memdb",
		"Apply is a function of the state and the entry"},
	{"Helper", applyRules, "api internal/lib/lazy", "", "Apply shares these rules"},
	{"Failover", "ha/ownership", "api", "", "Apply and the simulation share these rules"},
	{"Failover", "ha/lease ha/recovery ha/supervisor ha/timing ha/watch internal/lib/peerlease", "", "",
		"failover is decided by functions of events and times"},
	{"Fencing", "ha/... cmd/supervisor internal/lib/peerlease/peernet",
		"Fencing ha/supervisor ha/timing internal/lib/writebarrier internal/lib/peerlease", "golang.org/x/sys",
		"fencing must not wait for a disk, a cluster or a hypervisor"},
	{"Standalone", "plugins/sdk/... api/rpc/debvisor/... api/panel", "", anyLibrary, "it needs nothing else of this module"},

	{"CLI", "cmd/debvisor cmd/debvisor/internal/cli/...", belowDaemon + "Node Tool", anyLibrary, "nothing that ships depends on tests"},
	{"Provider", "cmd/terraform-provider-debvisor internal/client/terraform", basics + "Client Provider", anyLibrary,
		"it is a client of the API"},
	{"VSphere", "cmd/debvisor-vsphere/...", "api Helper", anyLibrary, "it only talks to vSphere, and knows no cluster"},
	{"Node", "cmd/debvisor/internal/node/...", belowDaemon + "Tool", anyLibrary, "the daemon knows nothing of the command line"},
	{"Tool", "cmd/debvisor/internal/...", basics + "Client Library plugins", anyLibrary, "these tools work without a server"},
	{"Wiring", "internal/service/daemon/... internal/service/*/daemon/... internal/service/vuln/feed/daemon", belowDaemon, anyLibrary,
		"the node imports its services"},

	{"HTTP", "api/httpd", basics + "fsm api/authn Engine Contract Service internal/service/all", anyLibrary,
		"the HTTP API reaches the cluster through interfaces"},
	{"GRPC", "api/grpcd", basics + "api/rpc/debvisor/...", anyLibrary, "gRPC reaches the cluster only through the HTTP handler"},
	{"Client", "api/client/... internal/client/awayplan internal/client/hiddenvalue", basics + "api/client api/rpc/debvisor/...", anyLibrary,
		"a client brings no server with it"},
	{"Server", "api/authn api/rpc", basics, anyLibrary, "passwords and messages between nodes are checked without a cluster"},
	{"Vocabulary", "api/... internal/client/setplan internal/service/vm/vmdefaults " + libVocabulary,
		basics, anyLibrary, "clients and nodes share it, so it needs no cluster"},

	{"PluginContract", "plugins", "api Helper", "", "contracts bring no library with them"},
	{"Library", "plugins/acme plugins/anomaly plugins/backup* plugins/bitmaps plugins/history plugins/hostnet plugins/image* plugins/nbd " +
		"plugins/notify plugins/outbound " + libLibraries,
		basics + "plugins Library", anyLibrary,
		"formats and protocols work without a cluster"},
	{"Adapter", libAdapters, adapterImports, anyLibrary, adapterReason},
	{"Helper", "internal/lib/... internal/service/*/lib/... internal/client/... internal/release plugins/internal/diskuse " +
		"plugins/internal/xenport", "api Helper", anyLibrary, "nearly every layer imports helpers"},
	{"Adapter", "plugins/...", adapterImports, anyLibrary, adapterReason},

	{"Engine", "internal/service/copies/inventory", basics + "fsm", "", "it is derived from the state, for services and controllers alike"},
	{"Contract", "internal/service", basics + "fsm", anyLibrary, "the contract knows none of its services"},
	{"ServiceList", "internal/service/all", basics + "fsm Contract Service", "", "the HTTP API imports the list, so it has no wiring"},
	{"Service", "internal/service/* internal/service/vuln/feed internal/service/runbook/builtin",
		stateful + "Contract Service Controller Loop cluster/place", anyLibrary,
		"the rules of a service need no HTTP server, Raft or daemon"},
	{"Loop", "internal/service/*/...", stateful + "Contract Controller Agent Loop", anyLibrary, "loops are given their adapters"},

	{"Alerting", "cluster/control/alert", basics + "fsm Engine Library Contract ServiceList cluster/control", anyLibrary,
		"it reads the conditions of all services, so none of them may import it"},
	{"Controller", "cluster/control/...", basics + "fsm Engine Library Failover Contract api/rpc", anyLibrary,
		"a controller reads state and proposes; it never touches a machine"},
	{"Agent", "agent/...", basics + "fsm Library Failover plugins plugins/sdk agent/internal/...", anyLibrary,
		"an agent knows contracts, not adapters, and never decides placement"},
	{"Transport", "cluster/tunnel cluster/renew cluster/region internal/nodecall/...", basics + "fsm api/rpc cluster Transport",
		anyLibrary, "it carries calls for services that register themselves"},
	{"Raft", "cluster", basics + "fsm api/rpc cluster/journal", anyLibrary, "Raft carries entries and does not know what they mean"},
	{"Stateless", "cluster/gossip cluster/journal cluster/place", basics, anyLibrary, "it is given its input, and cannot reach the state"},
	{"Engine", "cluster/...", stateful + "api/authn", anyLibrary, "an engine reads the state, and reaches Raft through interfaces"},
}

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

// Promised reports whether the compatibility policy covers the package's exported names.
func (p Package) Promised() bool {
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

// Layers checks the imports of every package against the rule of its layer.
func Layers(packages []Package) []Finding {
	var found []Finding
	for _, p := range packages {
		name := strings.TrimPrefix(p.ImportPath, Module+"/")
		from, ok := layerOf(name)
		if !ok {
			found = append(found, Finding{File: name, Text: "no rule matches this package; move it below internal"})
			continue
		}
		for _, imported := range p.Imports {
			if problem := from.importProblem(name, imported); problem != "" {
				found = append(found, Finding{File: name, Text: problem + ": " + from.reason})
			}
		}
	}
	return dedupe(found)
}

// Public finds packages that other modules can import, and that are not among the allowed ones.
func Public(packages []Package, allowed []string) []Finding {
	var found []Finding
	for _, p := range packages {
		name := strings.TrimPrefix(p.ImportPath, Module+"/")
		if p.Promised() && !slices.Contains(allowed, name) {
			found = append(found, Finding{File: name, Text: "a new package goes below internal, because public names can never change"})
		}
	}
	return dedupe(found)
}

func layerOf(name string) (layer, bool) {
	for _, l := range layers {
		if matches(l.packages, name) {
			return l, true
		}
	}
	return layer{}, false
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

func (l layer) importProblem(from, imported string) string {
	name, ours := strings.CutPrefix(imported, Module+"/")
	if !ours {
		return l.libraryProblem(imported)
	}
	to, ok := layerOf(name)
	if !ok {
		return fmt.Sprintf("imports %s, for which there is no rule", name)
	}
	related := strings.HasPrefix(name, from+"/") || strings.HasPrefix(from, name+"/")
	if related && to.name == l.name || matches(l.may, name) {
		return ""
	}
	may := strings.Fields(l.may)
	if !slices.Contains(may, to.name) {
		return fmt.Sprintf("imports %s (layer %s); layer %s may import %s", name, to.name, l.name, orNothing(may))
	}
	const serviceDepth = 3 // internal/service/NOUN
	if to.name == "Loop" && firstDirectories(name, serviceDepth) != firstDirectories(from, serviceDepth) {
		return fmt.Sprintf("imports %s, which belongs to another service", name)
	}
	return ""
}

func (l layer) libraryProblem(imported string) string {
	if imported == "github.com/prometheus/prometheus/tsdb" {
		return "imports Prometheus's tsdb, which adds 12 MiB of idle memory and three cloud SDKs; use plugins/history"
	}
	if strings.HasPrefix(imported, "github.com/vmware/govmomi") && l.name != "VSphere" && l.name != "Test" {
		return "imports govmomi, which adds 12 MiB to a program; call debvisor-vsphere through internal/client/vsphere"
	}
	first, _, _ := strings.Cut(imported, "/")
	if l.libraries == anyLibrary || !strings.Contains(first, ".") {
		return ""
	}
	for _, module := range strings.Fields(l.libraries) {
		if imported == module || strings.HasPrefix(imported, module+"/") {
			return ""
		}
	}
	return fmt.Sprintf("imports %s; outside the standard library it may import %s", imported, orNothing(strings.Fields(l.libraries)))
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
