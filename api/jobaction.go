package api

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"
)

// TaskJobWebhook calls the webhook of a job; args: JobWebhookArgs.
const TaskJobWebhook = "job.webhook"

// The verbs of actions that are not tasks about a VM.
const (
	ActionStart   = "start"
	ActionStop    = "stop"
	ActionWebhook = "webhook"
)

// JobAction is a built-in action on VMs, a webhook call, or a plugin's action.
type JobAction struct {
	// start, stop, webhook, or a task verb such as snapshot or vm.restart
	Verb     string            `json:"verb"`
	VMs      map[string]string `json:"vms,omitzero"`                               // labels; a webhook without them is called once
	Args     map[string]string `json:"args,omitzero" private:"command" hide:"all"` // of the verb, e.g. quiesce = true
	URL      string            `json:"url,omitzero" hide:"path"`                   // of a webhook; https
	SignWith string            `json:"sign_with,omitzero" hcl:"secret"`            // secret that signs the webhook's calls
	Parallel int               `json:"parallel,omitzero"`                          // VMs at a time; default 10

	Plugin string `json:"plugin,omitzero" refers:"plugin"` // provides the verb; needs the permission to execute this plugin

	VMNames []string `json:"vm_names,omitzero" refers:"vm" since:"4"` // names of VMs, instead of labels; they follow a rename
	VMIDs   []string `json:"vm_ids,omitzero" hcl:"-" since:"4"`       // IDs of those VMs, including deleted ones; set by the cluster
}

// JobWebhookArgs are the arguments of TaskJobWebhook, and the body of its call.
type JobWebhookArgs struct {
	Event   string    `json:"event"` // job.run
	Tenant  string    `json:"tenant"`
	Job     string    `json:"job"`
	Run     string    `json:"run"`
	Slot    time.Time `json:"slot"`
	Attempt int       `json:"attempt"`
	VM      string    `json:"vm,omitzero"`
}

// actionVerb describes a verb of actions.
type actionVerb struct {
	permission string   // on each VM
	switches   []string // arguments that are true or false
	names      []string // arguments that name an object
	generated  string   // argument that gets the name of the run if it is omitted
	required   string
}

var actionVerbs = map[string]actionVerb{
	ActionStart:        {permission: "start"},
	ActionStop:         {permission: "stop"},
	ActionWebhook:      {permission: "read"},
	TaskStop:           {permission: "stop"},
	TaskRestart:        {permission: "restart", switches: []string{"force"}},
	TaskDrill:          {permission: "restart"},
	TaskMigrate:        {permission: "migrate", switches: []string{"auto_converge", "copy_storage"}, names: []string{"node"}},
	TaskSnapshot:       {permission: "snapshot", switches: []string{"memory", "quiesce"}, names: []string{"name"}, generated: "name"},
	TaskSnapshotDelete: {permission: "snapshot", names: []string{"name"}, required: "name"},
	TaskSnapshotRevert: {permission: "revert", names: []string{"name", "safety"}, required: "name"},
	TaskBackup:         {permission: "backup", switches: []string{"full"}, names: []string{"store"}, required: "store"},
	TaskTemplate:       {permission: "submit", names: []string{"image", "disk", "snapshot"}, generated: "image"},

	TaskComplianceReport: {names: []string{"standard"}, required: "standard"},
}

// FullVerb is the verb with the prefix "vm." that a task verb may omit.
func (a *JobAction) FullVerb() string {
	if a.Plugin != "" {
		return a.Plugin + "/" + a.Verb // never a built-in verb
	}
	if _, known := actionVerbs[a.Verb]; known || a.Verb == TaskUpdate {
		return a.Verb
	}
	return "vm." + a.Verb
}

// TaskArgs returns the arguments of the action's task. name is for a snapshot or an image that the action does not name.
func (a *JobAction) TaskArgs(name string) json.RawMessage {
	verb, args := actionVerbs[a.FullVerb()], map[string]any{}
	if verb.generated != "" {
		args[verb.generated] = name
	}
	for key, value := range a.Args {
		if args[key] = value; slices.Contains(verb.switches, key) {
			args[key] = value == "true"
		}
	}
	raw, _ := json.Marshal(args) // strings and booleans
	return raw
}

func (a *JobAction) permissions(tenant string) (needs []RequiredPermission) {
	if a.Plugin != "" {
		return a.pluginPermissions(tenant)
	}
	if update := a.Update(); update != nil {
		return update.Permissions()
	}
	if a.onVMs() {
		needs = append(needs, RequiredPermission{Verb: actionVerbs[a.FullVerb()].permission, Kind: KindVM, Tenant: tenant})
	}
	if a.Verb == TaskComplianceReport {
		needs = append(needs, RequiredPermission{Verb: "list", Kind: KindComplianceReport})
	}
	if a.FullVerb() == TaskTemplate {
		needs = append(needs, RequiredPermission{Verb: "create", Kind: KindImage, Tenant: tenant, Name: a.Args["image"]})
	}
	return needs
}

func (a *JobAction) check(p *problems) {
	if a.Plugin != "" {
		a.checkPlugin(p)
		return
	}
	if a.Verb == TaskUpdate { // not in actionVerbs, whose names are in a stored refusal of cluster version 2
		a.checkUpdate(p)
		return
	}
	verb, known := actionVerbs[a.FullVerb()]
	if !known {
		_ = p.add("action.verb", "is %q", CleanText(a.Verb, NameLengthMax)).Allow("%s", joinWords(slices.Sorted(maps.Keys(actionVerbs))))
		return
	}
	if a.Verb == TaskComplianceReport {
		if checkOneOf(p, "action.args.standard", a.Args["standard"], ComplianceStandards()...); a.onVMs() || a.Parallel != 0 {
			_ = p.add("action.vms", "a compliance report covers the whole cluster").Do("omit vms and parallel")
		}
	} else if a.Verb != ActionWebhook || a.onVMs() || a.Parallel != 0 {
		checkVMTargets(p, "action", &JobWork{Action: a})
	}
	if a.Verb == ActionWebhook {
		checkHTTPS(p, "action.url", a.URL)
	} else if a.URL != "" || a.SignWith != "" {
		_ = p.add("action.url", "url and sign_with are for the verb webhook")
	}
	if a.SignWith != "" {
		p.addErr(p.checkSecret("action.sign_with", a.SignWith))
	}
	if verb.required != "" && a.Args[verb.required] == "" {
		_ = p.add("action.args", "lacks %s", verb.required)
	}
	for _, key := range slices.Sorted(maps.Keys(a.Args)) {
		switch {
		case slices.Contains(verb.switches, key):
			checkOneOf(p, "action.args."+key, a.Args[key], "true", "false")
		case slices.Contains(verb.names, key):
			p.addErr(CheckName("action.args."+key, a.Args[key]))
		default:
			allowed := strings.Join(slices.Concat(verb.switches, verb.names), ", ")
			_ = p.add("action.args", "%s has no argument %q", a.Verb, CleanText(key, NameLengthMax)).Allow("%s", allowed)
			return
		}
	}
}
