package api

import (
	"slices"
	"strings"
	"time"
)

// KindSecretHook is the kind of SecretHook.
const KindSecretHook = "secret_hook"

// TaskSecretHook tells the receiver of a hook that a secret got another value; args: HookArgs.
const TaskSecretHook = "secret.hook"

// TaskSecretRestart restarts the VMs that refer to a secret, one at a time; args: HookRestartArgs.
const TaskSecretRestart = "secret.restart"

var secretHookKind = describe[SecretHook](
	Kind{Name: KindSecretHook, Plural: "secret_hooks", UserEdits: true, TenantScope: true, Access: AccessWorkload},
	TaskVerb{Name: TaskSecretHook, Text: "the webhook call", Kind: KindSecretHook, At: TaskAtLeader, Deadline: time.Hour,
		Pause: 5 * time.Second, // all attempts take some 40 minutes
		Args:  (*HookArgs)(nil), SecretsOf: KindSecretHook},
	TaskVerb{Name: TaskSecretRestart, Text: "the rolling restart", Kind: KindSecretHook, At: TaskAtLeader, Since: 4,
		Deadline: TaskDeadlineMax, Args: (*HookRestartArgs)(nil)}).owned()

// Bounds of hooks of secrets.
const (
	SecretHooksMax     = 64 // of one tenant
	HookSecretsMax     = 32 // names in one hook
	HookSecretValueMin = 16 // bytes of what signs a call

	HookPauseDefault = 30 * time.Second
	HookPauseMax     = time.Hour
)

// SecretHook calls a webhook or restarts VMs when a secret of its tenant changes. It sends the secret's name and version, never
// the value.
type SecretHook struct {
	Meta
	// secret names, e.g. db/root or vault/db/root#password, or prefixes followed by "*"
	Secrets  []string `json:"secrets" refers:"secret"`
	URL      string   `json:"url,omitzero" hide:"path"`        // HTTPS URL that receives a POST request
	SignWith string   `json:"sign_with,omitzero" hcl:"secret"` // name of the tenant's secret that signs the requests
	// restart running VMs that refer to the secret, so that their cloud-init seed has the new value
	RestartVMs  bool   `json:"restart_vms,omitzero"`
	Description string `json:"description,omitzero"`

	// restart one VM at a time, and stop at the first one that does not run again; default: true
	OneAtATime *bool `json:"one_at_a_time,omitzero" since:"4"`
	// with one_at_a_time, how long each restarted VM must run before the next one is restarted; default: 30s
	Pause time.Duration `json:"pause_ns,omitzero" since:"4"`
}

// Validate implements Object.
func (h *SecretHook) Validate() error { return h.validateWith(problems{}) }

func (h *SecretHook) validateWith(p problems) error {
	h.check(&p, true)
	if n := len(h.Secrets); n == 0 || n > HookSecretsMax {
		p.add("secrets", "has %d entries", n).Allow("1 to %d", HookSecretsMax)
	}
	for _, name := range h.Secrets {
		if stem := strings.TrimSuffix(name, "*"); name == "" || len(name) > StoredSecretMax || strings.Trim(stem, pathLetters+"/#") != "" {
			p.add("secrets", "has %q", CleanText(name, NameLengthMax)).Allow("a name, as db/root, or the start of one followed by *")
		}
	}
	if h.URL != "" {
		checkHTTPS(&p, "url", h.URL)
	}
	if h.URL == "" && !h.RestartVMs {
		p.add("url", "is missing").Allow("url, restart_vms, or both")
	}
	switch {
	case h.SignWith != "" && h.URL == "":
		p.add("sign_with", "stands without url").Allow("the secret that calls are signed with")
	case h.SignWith == "" && h.URL != "":
		p.add("sign_with", "is missing").Allow("a secret of %d bytes or more, with which the receiver can tell who calls", HookSecretValueMin)
	case h.SignWith != "":
		p.addErr(p.checkSecret("sign_with", h.SignWith))
	}
	rolling := h.OneAtATime != nil && *h.OneAtATime
	if rolling && !h.RestartVMs {
		_ = p.add("one_at_a_time", "needs restart_vms")
	}
	if h.Pause != 0 && !rolling {
		_ = p.add("pause_ns", "needs one_at_a_time")
	}
	checkSpan(&p, "pause_ns", h.Pause, time.Second, HookPauseMax)
	checkDescription(&p, h.Description)
	return p.err()
}

// RequiredPermissions implements Actor.
func (h *SecretHook) RequiredPermissions() []RequiredPermission {
	if !h.RestartVMs {
		return nil
	}
	return []RequiredPermission{{Verb: "restart", Kind: KindVM, Tenant: h.Tenant}}
}

// Wants reports whether the hook is about a secret of its tenant, which is named as
// it is stored, or as a place in a store.
func (h *SecretHook) Wants(secret string) bool {
	return slices.ContainsFunc(h.Secrets, func(name string) bool {
		stem, open := strings.CutSuffix(name, "*")
		written := WrittenSecret(secret)
		return written == WrittenSecret(stem) || open && strings.HasPrefix(written, stem)
	})
}

// HookArgs are the arguments of a task of verb TaskSecretHook.
type HookArgs struct {
	Secret  string `json:"secret"` // as it is stored
	Version uint64 `json:"version"`
}

// HookRestartArgs are the arguments of a task of verb TaskSecretRestart.
type HookRestartArgs struct {
	Secret string `json:"secret"`        // as it is stored
	Skip   string `json:"skip,omitzero"` // ID of a VM that has started with the new value
}
