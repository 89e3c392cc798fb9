package agent

import (
	"context"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// BringImage gets an image as a new volume does.
func (a *Agent) BringImage(ctx context.Context, image *api.Image) error {
	_, err := a.importImage(ctx, image, fsm.DefaultPool)
	return err
}

// LoseImage deletes this node's copy without telling the cluster.
func (a *Agent) LoseImage(ctx context.Context, id string) error {
	storage, spec, err := a.pool(a.view(), fsm.DefaultPool)
	if err != nil {
		return err
	}
	return storage.DeleteImage(ctx, spec, id)
}
