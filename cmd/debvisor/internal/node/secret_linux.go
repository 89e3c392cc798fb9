package node

import (
	"context"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/rpc"
	"github.com/debvisor/debvisor/fsm"
)

// secretDesk seals and opens secrets for the API.
type secretDesk struct{ n *node }

// Seal implements httpd.Secrets.
func (d secretDesk) Seal(ctx context.Context, key, requestID string, value []byte) (fsm.SecretStore, error) {
	out, err := d.n.server.SealSecret(ctx, &rpc.SecretSealing{Key: key, RequestID: requestID, Value: value})
	if err != nil {
		return fsm.SecretStore{}, err
	}
	return fsm.SecretStore{Ciphertext: out.Ciphertext, DataKey: out.DataKey, KeyID: out.KeyID}, nil
}

// Open implements httpd.Secrets.
func (d secretDesk) Open(key string) ([]byte, uint64, error) {
	out, err := d.n.server.Secret(key)
	if err != nil {
		return nil, 0, err
	}
	return out.Value, out.Version, nil
}

// noteSecret has the journal keep that a secret was opened for a VM.
func (n *node) noteSecret(a api.Access) {
	if keeper := n.auditor.Load(); keeper != nil {
		keeper.Note(a)
	}
}

// taskSecret is the value of a secret that a running task of this node needs.
func (n *node) taskSecret(ctx context.Context, task *api.Task, key string) ([]byte, error) {
	out, err := n.server.TaskSecret(ctx, task, key)
	if err != nil {
		return nil, err
	}
	return out.Value, nil
}
