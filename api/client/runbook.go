package client

import (
	"context"
	"net/http"

	"github.com/debvisor/debvisor/api"
)

// Diagnose returns ranked facts about an object or an alert. The tenant is empty for a kind that has none.
func (c *Client) Diagnose(ctx context.Context, kind, tenant, name string) (*api.Diagnosis, error) {
	return read[api.Diagnosis](ctx, c, objectPath("/v1/diagnose/", kind, name), tenantQuery(tenant))
}

// RunbookStatus lists the stored and the built-in runbooks.
func (c *Client) RunbookStatus(ctx context.Context) ([]api.RunbookStatus, error) {
	items, err := read[[]api.RunbookStatus](ctx, c, "/v1/runbook-status", nil)
	if err != nil {
		return nil, err
	}
	return *items, nil
}

// PreviewRunbook returns the proposal that RunRunbook would create, and stores nothing.
func (c *Client) PreviewRunbook(ctx context.Context, name string, target api.ProposalTarget) (*api.ProposalDetail, error) {
	return postJSON[api.ProposalDetail](ctx, c, objectPath("/v1/", "runbooks", name)+"/preview", target, nil)
}

// RunRunbook creates a pending proposal from a runbook that has steps, or returns the one that is already pending.
func (c *Client) RunRunbook(ctx context.Context, name string, target api.ProposalTarget, options ...Option) (*api.ProposalDetail, error) {
	return postJSON[api.ProposalDetail](ctx, c, objectPath("/v1/", "runbooks", name)+"/run", target, options)
}

// Propose creates a proposal that waits for a person's approval.
func (c *Client) Propose(ctx context.Context, request api.ProposalRequest, options ...Option) (*api.ProposalDetail, error) {
	return postJSON[api.ProposalDetail](ctx, c, "/v1/proposals", request, options)
}

// ProposalDetail returns a proposal with its evidence and, while it is pending, its plans.
func (c *Client) ProposalDetail(ctx context.Context, name string) (*api.ProposalDetail, error) {
	return read[api.ProposalDetail](ctx, c, proposalPath(name, "detail"), nil)
}

// ApproveProposal starts the steps with the caller's permissions. It does not wait for them.
func (c *Client) ApproveProposal(ctx context.Context, name string, d api.ProposalDecision, options ...Option) (*api.Proposal, error) {
	return postJSON[api.Proposal](ctx, c, proposalPath(name, "approve"), d, options)
}

// RejectProposal ends a proposal that is pending or under way.
func (c *Client) RejectProposal(ctx context.Context, name string, d api.ProposalDecision, options ...Option) (*api.Proposal, error) {
	return postJSON[api.Proposal](ctx, c, proposalPath(name, "reject"), d, options)
}

// UndoProposal restores the fields that a proposal changed, except those that were edited since.
func (c *Client) UndoProposal(ctx context.Context, name string, options ...Option) (*api.Proposal, error) {
	return result[api.Proposal](ctx, c, &call{method: http.MethodPost, path: proposalPath(name, "undo")}, options)
}

func proposalPath(name, verb string) string {
	return objectPath("/v1/", "proposals", name) + "/" + verb
}

func postJSON[T any](ctx context.Context, c *Client, path string, body any, options []Option) (*T, error) {
	return result[T](ctx, c, &call{method: http.MethodPost, path: path, in: body}, options)
}
