package client

import (
	"context"
	"net/http"

	"github.com/debvisor/debvisor/api"
)

// AskModel returns a diagnosis with the answer of the cluster's language model. A failure of the model is in Model.Error.
// It blocks for up to api.AssistantTimeoutMax. It is never retried, because each request to a model may cost money.
func (c *Client) AskModel(ctx context.Context, kind, tenant, name string, request api.ModelRequest) (*api.Diagnosis, error) {
	ask := &call{method: http.MethodPost, path: objectPath("/v1/diagnose/", kind, name) + "/model", query: tenantQuery(tenant), in: request}
	if !request.ShowPrompt {
		ask.once = true
		ask.wait = api.AssistantTimeoutMax
	}
	return result[api.Diagnosis](ctx, c, ask, nil)
}
