package node

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/cluster/control/secrethook"
	"github.com/debvisor/debvisor/plugins/outbound"
)

func (n *node) secretHookService() service {
	return service{leader: secrethook.New(secrethook.Config{State: n.server.State(), Secret: n.taskSecret, Send: n.sendWebhook})}
}

// sendWebhook posts a body that is signed with key.
func (n *node) sendWebhook(ctx context.Context, url string, body, key []byte) error {
	config, err := n.outboundConfig()
	if err != nil {
		return err
	}
	config.AllowHTTP = false // whatever images may do
	client := outbound.New(config)
	defer client.CloseIdleConnections()
	return outbound.Tell(ctx, client, url, body, key, time.Now())
}
