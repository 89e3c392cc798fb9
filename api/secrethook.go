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

var secretHookKind = describe[SecretHook](
	Kind{Name: KindSecretHook, Plural: "secret_hooks", UserEdits: true, TenantScope: true, Access: AccessWorkload},
	TaskVerb{Name: TaskSecretHook, Text: "the webhook call", Kind: KindSecretHook, At: TaskAtLeader, Deadline: time.Hour,
		Pause: 5 * time.Second, // all attempts take some 40 minutes
		Args:  (*HookArgs)(nil), SecretsOf: KindSecretHook}).owned()

// Bounds of hooks of secrets.
const (
	SecretHooksMax     = 64 // of one tenant
	HookSecretsMax     = 32 // names in one hook
	HookSecretValueMin = 16 // bytes of what signs a call
)

// SecretHook calls a webhook or restarts VMs when a secret of its tenant changes. It sends the secret's name and version, never
// the value.
type SecretHook struct {
	Meta
	// secret names, e.g. db/root or vault/db/root#password, or prefixes followed by "*"
	Secrets  []string `json:"secrets" refers:"secret"`
	URL      string   `json:"url,omitzero"`                    // HTTPS URL that receives a POST request
	SignWith string   `json:"sign_with,omitzero" hcl:"secret"` // name of the tenant's secret that signs the requests
	// restart running VMs that refer to the secret, so that their cloud-init seed has the new value
	RestartVMs  bool   `json:"restart_vms,omitzero"`
	Description string `json:"description,omitzero"`
}

// Validate implements Object.
func (h *SecretHook) Validate() error {
	var p problems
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
		p.addErr(CheckSecretName("sign_with", h.SignWith))
	}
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
