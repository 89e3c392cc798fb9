package node

import (
	"context"
	"encoding/json"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins/outbound"
)

// hookMessage is what the receiver of a hook is told.
type hookMessage struct {
	ID      string    `json:"id"` // the same when it is told again
	Event   string    `json:"event"`
	Time    time.Time `json:"time"`
	Hook    string    `json:"hook"`
	Tenant  string    `json:"tenant"`
	Secret  string    `json:"secret"`
	Version uint64    `json:"version"`
}

// tellHook carries out a task of verb TaskSecretHook on the leader.
func (n *node) tellHook(ctx context.Context, task *api.Task, _ func(int, string)) error {
	hook := fsm.SecretHooks.Get(n.server.State().Read(), task.Object)
	if hook == nil || hook.URL == "" {
		return nil // nobody wants to know any more
	}
	var args api.HookArgs
	if err := json.Unmarshal(task.Args, &args); err != nil {
		return api.Invalid("args", "make no sense")
	}
	signer := api.Key(hook.Tenant, hook.SignWith)
	key, _, err := secretDesk{n}.Open(signer)
	n.noteSecret(api.Access{Time: time.Now().UTC(), By: "node:" + n.server.Self().Name, Verb: "reveal", Kind: api.KindSecret, Object: signer,
		Reason: "for " + api.KindSecretHook + "/" + task.Object + ", which it signs", Code: api.CodeOf(err), Count: 1})
	if err != nil {
		return err
	}
	if len(key) < api.HookSecretValueMin {
		return api.Invalid("sign_with", "has a value of %d bytes", len(key)).Allow("at least %d", api.HookSecretValueMin).Do("make one: debvisor secret rotate %s", api.WrittenSecret(hook.SignWith))
	}
	body, err := json.Marshal(hookMessage{ID: task.Name, Event: "secret.rotated", Time: task.CreatedAt, Hook: hook.Name, Tenant: hook.Tenant,
		Secret: api.WrittenSecret(args.Secret), Version: args.Version})
	if err != nil {
		return err
	}
	config, err := n.outboundConfig()
	if err != nil {
		return err
	}
	config.AllowHTTP = false // whatever images may do
	client := outbound.New(config)
	defer client.CloseIdleConnections()
	return outbound.Tell(ctx, client, hook.URL, body, key, time.Now())
}
