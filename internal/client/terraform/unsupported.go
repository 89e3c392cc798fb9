package terraform

import (
	"context"
	"errors"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

// unsupported has the calls of the protocol for features that the provider does not announce.
type unsupported struct{}

// GetFunctions lists none.
func (unsupported) GetFunctions(context.Context, *tfprotov6.GetFunctionsRequest) (*tfprotov6.GetFunctionsResponse, error) {
	return &tfprotov6.GetFunctionsResponse{}, nil
}

// GetResourceIdentitySchemas lists none.
func (unsupported) GetResourceIdentitySchemas(context.Context, *tfprotov6.GetResourceIdentitySchemasRequest) (
	*tfprotov6.GetResourceIdentitySchemasResponse, error,
) {
	return &tfprotov6.GetResourceIdentitySchemasResponse{}, nil
}

// CallFunction is not supported.
func (unsupported) CallFunction(context.Context, *tfprotov6.CallFunctionRequest) (*tfprotov6.CallFunctionResponse, error) {
	return nil, errors.ErrUnsupported
}

// MoveResourceState is not supported.
func (unsupported) MoveResourceState(context.Context, *tfprotov6.MoveResourceStateRequest) (*tfprotov6.MoveResourceStateResponse, error) {
	return nil, errors.ErrUnsupported
}

// UpgradeResourceIdentity is not supported.
func (unsupported) UpgradeResourceIdentity(context.Context, *tfprotov6.UpgradeResourceIdentityRequest) (
	*tfprotov6.UpgradeResourceIdentityResponse, error,
) {
	return nil, errors.ErrUnsupported
}

// GenerateResourceConfig is not supported.
func (unsupported) GenerateResourceConfig(context.Context, *tfprotov6.GenerateResourceConfigRequest) (
	*tfprotov6.GenerateResourceConfigResponse, error,
) {
	return nil, errors.ErrUnsupported
}

// ValidateEphemeralResourceConfig is not supported.
func (unsupported) ValidateEphemeralResourceConfig(context.Context, *tfprotov6.ValidateEphemeralResourceConfigRequest) (
	*tfprotov6.ValidateEphemeralResourceConfigResponse, error,
) {
	return nil, errors.ErrUnsupported
}

// OpenEphemeralResource is not supported.
func (unsupported) OpenEphemeralResource(context.Context, *tfprotov6.OpenEphemeralResourceRequest) (
	*tfprotov6.OpenEphemeralResourceResponse, error,
) {
	return nil, errors.ErrUnsupported
}

// RenewEphemeralResource is not supported.
func (unsupported) RenewEphemeralResource(context.Context, *tfprotov6.RenewEphemeralResourceRequest) (
	*tfprotov6.RenewEphemeralResourceResponse, error,
) {
	return nil, errors.ErrUnsupported
}

// CloseEphemeralResource is not supported.
func (unsupported) CloseEphemeralResource(context.Context, *tfprotov6.CloseEphemeralResourceRequest) (
	*tfprotov6.CloseEphemeralResourceResponse, error,
) {
	return nil, errors.ErrUnsupported
}
