package lint

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// Module is the path of the module that is checked.
const Module = "github.com/debvisor/debvisor"

// Rule says what one package may import from this module, and why.
type Rule struct {
	Package string   // relative to the module; "x/*" stands for each folder of x
	Floor   int      // arrows go down
	May     []string // packages of this module; "*": all of a lower floor
	Outside []string // modules that it may import besides the standard library; nil: any, empty: none
	Reason  string
}

// FloorOfTests is above every other floor: nothing may import it.
const FloorOfTests = 8

var nothing = []string{}

// Rules is the house as a table, highest floor first.
func Rules() []Rule {
	return slices.Concat(commandRules(), hostRules(), pluginRules(), upperRules(), alertRules(), lowerRules())
}

func commandRules() []Rule {
	return []Rule{
		{"cmd/debvisor/internal/cli", 6, []string{"*"}, nil, "commands start the daemon, and only main imports them"},
		{"cmd/debvisor/internal/node", 5, []string{"*"}, nil, "the daemon wires the parts of a node and knows nothing of the command line"},
		{"cmd/debvisor/internal/promexport", 5, []string{"api"}, nil, "files for Prometheus and Grafana are generated without a cluster"},
		{"cmd/debvisor/internal/vmsource", 5, []string{"api", "api/input", "plugins", "plugins/imagefile"}, nothing,
			"files of other hypervisors are read without a cluster"},
		{"cmd/debvisor/internal/scan", 5, []string{"api", "api/client", "api/telemetry"}, nil, "it reaches only the configured cluster"},
		{"cluster/privacy", 2, []string{"fsm", "api", "api/personal"}, nothing, "it reads state and history; the API proposes its changes"},
		{"api/personal", 0, []string{}, nothing, "clients and nodes share these types"},
		{"cmd/debvisor/internal/vnc", 5, []string{"api"}, nothing, "the VNC client is given a connection and needs no cluster"},
	}
}

func hostRules() []Rule {
	return []Rule{
		{"cmd/debvisor/internal/netedit", 5, []string{"api"}, nil, "the editor is given interfaces, and changes no host"},
		{"agent/hostconfig", 3, []string{"agent", "fsm", "api", "plugins", "plugins/hostnet"}, nothing,
			"one helper changes and reverts both files and networks"},
		{"plugins/hostnet", 2, []string{"api", "api/linediff"}, nil, "a host's network is planned without a cluster, on any system"},
		{"api/linediff", 0, []string{}, nothing, "the API and hosts show diffs in the same way"},
	}
}

func pluginRules() []Rule {
	return []Rule{
		{"agent/job", 3, []string{"agent", "fsm", "api", "plugins", "plugins/sdk"}, nothing, "it is given whatever runs its commands"},
		{"agent/plugin", 3, []string{"agent", "fsm", "api", "api/series", "plugins/sdk"}, nothing,
			"it is given its processes, so it runs in virtual time"},
		{"plugins/external", 3, []string{"api", "plugins/sdk"}, nil, "it runs one process, and knows no cluster"},
		{"plugins/sdk", 0, []string{}, nil, "a plugin links nothing else of this module"},
	}
}

func upperRules() []Rule {
	return []Rule{
		{"e2e", FloorOfTests, []string{"*"}, nil, "harnesses see everything; nothing that ships may depend on them"},
		{"cmd/debvisor", 7, []string{"*"}, nil, "main wires everything together and is imported by nobody"},
		{"cmd/supervisor", 5, []string{"ha/guardian"}, nothing, "all of it is locked in memory, so it has nothing that it does not need"},

		{"api/httpd", 4, []string{"fsm", "api", "api/authn", "api/authz", "api/input", "api/rate", "cluster/analysis", "api/series",
			"api/cost", "cluster/billing", "api/peering", "api/catalog", "api/linediff", "api/personal", "cluster/privacy",
			"api/telemetry", "api/trace", "cluster/advice", "cluster/compliance", "api/recovery", "api/openapi"}, nil,
			"the HTTP API reaches the cluster through interfaces that it declares, so it can be tested without one"},
		{"api/grpcd", 4, []string{"api", "api/rpc/debvisor/v1", "api/authz"}, nil, "the gRPC services reach the cluster through the HTTP API, as a handler, so that they have no path of their own to it"},
		{"api/panel", 4, []string{}, nil, "the panel uses the public HTTP API only, so whatever it can do a script can do"},
		{"api/client", 4, []string{"api", "api/cost", "api/series", "api/textfile", "api/telemetry", "api/peering", "api/recovery",
			"api/catalog", "api/personal"}, nil,
			"the SDK is what users import; it brings no server with it"},
		{"api/client/grpcpool", 4, []string{"api", "api/rpc/debvisor/v1", "api/textfile"}, nil,
			"the client of the gRPC services is what programs import; it brings no server with it"},
		{"api/spec", 4, []string{"api", "api/input"}, nil, "files are turned into objects by whoever holds the file, without a cluster"},

		{"cluster/renew", 4, []string{"fsm", "api", "cluster", "cluster/tunnel"}, nothing,
			"lease renewal only carries messages; the agent and the leader decide what they mean"},
		{"cluster/region", 4, []string{"fsm", "api", "api/peering", "cluster", "cluster/tunnel"}, nil,
			"the link carries calls for services that register themselves"},
		{"cluster/tunnel", 3, []string{"fsm", "api", "api/rpc", "cluster"}, nil, "tunnels carry bytes for services that register themselves"},

		{"cluster/control", 3, []string{"fsm", "api", "ha/timing", "ha/watch", "ha/recovery"}, nil, "a controller reads state and proposes; it never touches a machine"},
		{"agent/backup", 3, []string{"agent", "fsm", "api", "plugins", "plugins/backupstore", "plugins/backupfiles"}, nil,
			"the store is an engine that knows nothing of the cluster, and has no second implementation"},
		{"agent", 3, []string{"fsm", "api", "plugins", "ha/lease", "ha/ownership", "ha/supervisor", "ha/timing"}, nil,
			"an agent knows contracts, not adapters; it never decides placement"},
		{"plugins/outbound", 3, []string{"api"}, nothing, "what guards calls to foreign addresses can reach nothing else, and is handed on as an *http.Client"},
		{"plugins/libvirt", 3, []string{"plugins", "plugins/bitmaps", "plugins/nbd", "api", "ha/cgroup"}, nil,
			"adapters do not know each other, nor the cluster they serve; this one puts guests where a supervisor finds them"},
		{"plugins/sim", 3, []string{"plugins", "plugins/imageimport", "plugins/nbd", "api", "ha/process"}, nil,
			"adapters do not know each other, nor the cluster they serve; guests of this one are processes that a supervisor ends"},
		{"plugins/dir", 3, []string{"plugins", "plugins/bitmaps", "plugins/imageimport", "api"}, nil,
			"adapters do not know each other, nor the cluster they serve; this one unpacks the images that arrive"},
		{"plugins/runner", 3, []string{"plugins", "api", "ha/cgroup"}, nothing, "without systemd, a control group contains each command"},
		{"plugins/imageimport", 2, []string{"plugins", "plugins/imagefile", "api"}, nil,
			"real and simulated pools import images in the same way"},
		{"plugins/backupstore", 2, []string{"plugins", "api"}, nil, "a backup store can be read without a cluster, on any system"},
		{"plugins/backupfiles", 2, []string{"plugins", "plugins/nbd", "api"}, nil, "it is given disks, and knows no store or cluster"},
		{"plugins/nbd", 1, []string{"plugins", "api"}, nothing, "backups read disks, and restores serve them, with the same protocol"},
		{"plugins/bitmaps", 2, []string{"plugins", "api"}, nothing, "the hypervisor adds bitmaps to files that a pool resizes and copies"},
		{"plugins/imagefile", 1, []string{"api"}, nil, "the command line and the nodes identify a file in the same way"},
		{"plugins/anomaly", 1, []string{"api", "api/series"}, nothing, "nodes and anomaly replay run the same detectors, which need no cluster"},
		{"plugins/*", 3, []string{"plugins", "api"}, nil, "adapters do not know each other, nor the cluster they serve"},

		{"cluster/timeseries", 3, []string{"fsm", "api", "api/series", "plugins/history"}, nil,
			"metric history reads the state to name its series, and never proposes"},
		{"plugins/history", 2, []string{}, nil, "the store of metric history knows nothing of the cluster"},
		{"cluster/audit", 3, []string{"fsm", "api"}, nil, "what a node refused or showed is told to the cluster as an agent reports: by proposing"},
		{"cluster/signin", 3, []string{"fsm", "api", "api/authn", "plugins"}, nil, "letting people in reads state and proposes, as controllers do, and asks providers through a contract"},

		{"cluster", 2, []string{"fsm", "api", "api/rpc", "api/ledger", "api/textfile", "api/trace", "cluster/journal"}, nil,
			"Raft carries entries and records and does not know what they mean"},
		{"cluster/otlp", 4, []string{"api", "api/telemetry", "api/trace", "cluster/audit"}, nil, "it shares the audit stream's OTLP client"},
		{"cluster/tasktrace", 2, []string{"fsm", "api", "api/trace"}, nothing, "spans of tasks come from the state, so handlers need no tracer"},
		{"cluster/gossip", 2, []string{"api"}, nil, "gossip is a hint; it cannot reach what decides"},

		{"ha/guardian", 3, []string{"ha/cgroup", "ha/process", "ha/simdog", "ha/supervise", "ha/timing", "ha/watchdog"}, nothing, "what ends guests must not wait for a disk, a cluster or a hypervisor, so it can reach none"},
		{"ha/simdog", 2, []string{"ha/process"}, []string{"golang.org/x/sys"}, "what resets a simulated host knows its processes, and nothing else of it"},
		{"ha/supervise", 2, []string{"ha/process", "ha/supervisor", "ha/timing"}, []string{"golang.org/x/sys"}, "what ends guests must not wait for a disk, a cluster or a hypervisor, so it can reach none"},
		{"ha/hatest", 2, []string{"fsm", "api", "ha/lease", "ha/recovery", "ha/supervisor", "ha/timing", "ha/watch"}, nothing, "the simulation drives what production drives, and nothing of the machine"},
	}
}

func alertRules() []Rule {
	return []Rule{
		{"cluster/control/alert", 3, []string{"cluster/control", "cluster/analysis", "fsm", "api", "api/series", "plugins/notify",
			"api/cost", "api/recovery", "cluster/billing"}, nothing, "it decides which messages are due, and is given a function that sends them"},
		{"cluster/control/certificate", 3, []string{"cluster/control", "fsm", "api", "api/rpc", "plugins/acme"}, nothing,
			"it decides when to order, and is given the network and the sealed secrets"},
		{"plugins/acme", 2, []string{"api"}, nil, "it is given the guarded transport and dialer, and knows no cluster"},
		{"agent/hostconfig", 3, []string{"agent", "fsm", "api", "plugins"}, nil, "it changes the host through the runner that it is given"},
		{"agent/hostconfig/servicecert", 3, []string{"agent", "agent/hostconfig", "fsm", "api", "plugins"}, nothing,
			"one helper writes all files outside the sandbox"},
		{"cluster/control/baseline", 3, []string{"cluster/control", "cluster/analysis", "fsm", "api", "api/series"}, nothing,
			"it reads history through an interface, and proposes"},
		{"cluster/control/replication", 3, []string{"cluster/control", "fsm", "api", "plugins/backupstore"}, nothing,
			"it reads state, proposes, and is given its link to other regions"},
		{"cluster/control/takeover", 3, []string{"cluster/control", "fsm", "api", "ha/ownership"}, nothing,
			"it is given a function that calls other regions, and proposes what ha/ownership decides"},
		{"cluster/control/statement", 3, []string{"cluster/control", "cluster/billing", "fsm"}, nothing, "it proposes what billing has packed"},
		{"cluster/control/compliance", 3, []string{"cluster/control", "cluster/compliance", "fsm", "api"}, nothing,
			"it proposes reports and remedies"},
		{"cluster/compliance", 2, []string{"fsm", "api"}, nothing, "it judges the state, and changes nothing"},
		{"cluster/billing", 2, []string{"fsm", "api", "api/cost"}, nothing, "costs are a function of the state and the time"},
		{"cluster/analysis", 2, []string{"fsm", "api", "api/series", "plugins/anomaly"}, nil, "the API and the leader read history alike"},
		{"cluster/advice", 2, []string{"fsm", "api", "api/cost", "api/series"}, nothing, "it reads state and history, and changes nothing"},
		{"agent/meter", 3, []string{"fsm", "api", "api/cost", "plugins"}, nil, "it is given its sensors, so it runs in virtual time"},
		{"plugins/notify", 2, []string{"api"}, nil, "it is given the guarded client and dialer, and knows no cluster"},
	}
}

// lowerRules begin with the state machine.
func lowerRules() []Rule {
	return []Rule{
		{"fsm", 1, []string{"api", "ha/ownership", "ha/timing"}, []string{"github.com/hashicorp/go-memdb"},
			"Apply is a function of state and entry: no live service can be reached from it"},
		{"fsm/fsmtest", 1, []string{"fsm", "api", "ha/ownership", "ha/timing"}, nil, "checks the state machine from outside"},
		{"api/rpc", 1, []string{"api"}, nil, "the shell between nodes carries messages and does not act on them"},
		{"api/rpc/debvisor/v1", 1, []string{}, nil, "what is generated from the .proto files needs nothing of this module, so that programs can take it alone"},
		{"cluster/place", 1, []string{"api"}, nil, "placement is a pure function, so that plan, simulation and the leader agree"},
		{"ha/cgroup", 1, []string{}, nothing, "what kills guests must not wait for a disk, a cluster or a hypervisor, so it can reach none"},
		{"ha/process", 1, []string{}, []string{"golang.org/x/sys"}, "what kills processes must not wait for a disk, a cluster or a hypervisor, so it can reach none"},
		{"ha/watchdog", 1, []string{}, []string{"golang.org/x/sys"}, "what resets a host must not wait for a disk, a cluster or a hypervisor, so it can reach none"},
		{"ha/supervisor", 1, []string{}, nothing, "what keeps a VM from running twice is decided by functions of events and times, which are simulated as they are"},
		{"ha/lease", 1, []string{}, nothing, "what keeps a VM from running twice is decided by functions of events and times, which are simulated as they are"},
		{"ha/watch", 1, []string{}, nothing, "what keeps a VM from running twice is decided by functions of events and times, which are simulated as they are"},
		{"ha/recovery", 1, []string{}, nothing, "what keeps a VM from running twice is decided by functions of events and times, which are simulated as they are"},
		{"cluster/journal", 1, []string{"api"}, nil, "the journal stores records; the state machine makes them and never reads them"},
		{"api/ledger", 1, []string{"api"}, nothing, "whoever was given the journal as a file verifies it without a cluster"},
		{"api/trace", 1, []string{"api", "api/telemetry"}, nothing, "the API and Raft both record spans, and Apply must not"},
		{"cmd/debvisor/internal/loglevel", 1, []string{"api", "api/telemetry"}, nil, "log levels belong to one process"},
		{"api/telemetry", 0, []string{"api"}, nothing, "clients and nodes share the types of traces, which are not replicated state"},
		{"api/rate", 1, []string{}, nothing, "counting requests needs to know of whom, and nothing else"},
		{"api/authn", 1, []string{"api"}, nil, "passwords and guessing are judged without a cluster"},
		{"api/textfile", 1, []string{"api"}, nothing, "clients and nodes read files alike, and package api reads none"},
		{"api/input", 1, []string{"api", "api/catalog"}, nil, "input checks change between releases, so Apply must not reach them"},
		{"api/openapi", 2, []string{"api", "api/authz"}, nothing, "the document is completed as JSON, without a server"},
		{"api/authz", 1, []string{"api"}, nil, "a decision depends on policies and request only"},

		{"cmd/debvisor/internal/phrase", 0, []string{}, nothing, "the command line and the daemon share it, so it depends on neither"},
		{"ha/ownership", 0, []string{"api"}, nothing, "the state machine and the simulation share the rules of who owns a recovery plan"},
		{"ha/timing", 0, []string{}, nothing, "which times are safe is a function of them, so that configuration, state machine and simulation agree"},
		{"plugins", 0, []string{"api"}, nothing, "contracts bring no library with them"},
		{"api/catalog", 0, []string{"api"}, nothing, "the built-in images change between releases, so Apply must not see them"},
		{"api/cost", 0, []string{"api"}, nothing, "clients and nodes share the types of cost reports, which are not replicated state"},
		{"api/peering", 0, []string{}, nothing, "clients and nodes share the types of the routes about regions"},
		{"api/recovery", 0, []string{"api"}, nothing, "the CLI, the API and alerts describe a recovery plan in the same words"},
		{"api/series", 0, []string{"api"}, nothing, "clients and nodes share the types of metric history, which is not replicated state"},
		{"api", 0, []string{}, nothing, "the domain imports the standard library only, so that everything may import it"},
	}
}

// Package is what the layer check needs to know of a package.
type Package struct {
	ImportPath string
	Dir        string
	Standard   bool
	Imports    []string // of files that are not tests
	Module     *struct{ Path string }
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
	cmd := exec.Command("go", "list", "-e", "-json=ImportPath,Dir,Imports", "./...")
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

// Layers checks the imports of every package against Rules.
func Layers(packages []Package) []Finding {
	var found []Finding
	for _, p := range packages {
		name, ours := strings.CutPrefix(p.ImportPath, Module+"/")
		if !ours {
			found = append(found, Finding{File: p.ImportPath, Text: "no Go package stands in the module's root"})
			continue
		}
		unit, rule, ok := unitOf(name)
		if !ok {
			found = append(found, Finding{File: name, Text: "no rule says what this package may import; add one to Rules in e2e/lint/layers.go"})
			continue
		}
		for _, imported := range p.Imports {
			if problem := importProblem(unit, rule, imported); problem != "" {
				found = append(found, Finding{File: name, Text: problem + ": " + rule.Reason})
			}
		}
	}
	return dedupe(found)
}

// unitOf finds the rule for a package, and the unit that it belongs to: the
// folder named by the rule, with everything below that has no own rule.
func unitOf(name string) (unit string, rule Rule, ok bool) {
	for _, r := range Rules() {
		u := r.Package
		if parent, found := strings.CutSuffix(u, "/*"); found {
			rest, below := strings.CutPrefix(name, parent+"/")
			if !below {
				continue
			}
			first, _, _ := strings.Cut(rest, "/")
			u = parent + "/" + first
		}
		if (name == u || strings.HasPrefix(name, u+"/")) && len(u) > len(unit) {
			unit, rule, ok = u, r, true
		}
	}
	return unit, rule, ok
}

func importProblem(unit string, rule Rule, imported string) string {
	name, ours := strings.CutPrefix(imported, Module+"/")
	if !ours {
		return outsideProblem(rule, imported)
	}
	to, target, ok := unitOf(name)
	switch {
	case !ok:
		return fmt.Sprintf("imports %s, for which there is no rule", name)
	case to == unit:
		return ""
	case slices.Contains(rule.May, "*") && target.Floor < rule.Floor:
		return ""
	case slices.Contains(rule.May, to):
		return ""
	}
	return fmt.Sprintf("imports %s (floor %d) from floor %d; it may import %s", name, target.Floor, rule.Floor, orNothing(rule.May))
}

func outsideProblem(rule Rule, imported string) string {
	if imported == "github.com/prometheus/prometheus/tsdb" {
		return "imports Prometheus's tsdb, which adds 12 MiB of idle memory and three cloud SDKs; use plugins/history"
	}
	first, _, _ := strings.Cut(imported, "/")
	if rule.Outside == nil || !strings.Contains(first, ".") {
		return ""
	}
	for _, module := range rule.Outside {
		if imported == module || strings.HasPrefix(imported, module+"/") {
			return ""
		}
	}
	return fmt.Sprintf("imports %s; outside the standard library it may import %s", imported, orNothing(rule.Outside))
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
