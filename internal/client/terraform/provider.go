package terraform

import (
	"cmp"
	"context"
	"errors"
	"os"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6/tf6server"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/internal/client/clientenv"
)

// acceptDataLoss is the one argument of the provider block that is a bool.
const acceptDataLoss = "accept_data_loss"

// providerArguments are its other arguments. All are optional strings.
var providerArguments = []string{"address", "ca_file", "cert_file", "key", "key_file", "region", "tenant", "wait"}

type provider struct {
	unsupported
	version   string
	env       clientenv.Env
	resources map[string]*resource
	cluster   *cluster // nil until the provider block is known
}

// Serve runs the provider as a plugin, until Terraform ends it.
func Serve(version string) error {
	// The library otherwise sends a trace of every call to Terraform, which parses and discards it.
	if os.Getenv("TF_LOG")+os.Getenv("TF_LOG_PROVIDER")+os.Getenv("TF_LOG_SDK") == "" {
		if err := errors.Join(os.Setenv("TF_LOG_SDK", "off"), os.Setenv("TF_LOG_SDK_PROTO", "off")); err != nil {
			return err
		}
	}
	return tf6server.Serve("debvisor/debvisor", func() tfprotov6.ProviderServer { return New(version, os.Getenv) })
}

// New returns a provider that reads its defaults from env.
func New(version string, env clientenv.Env) tfprotov6.ProviderServer {
	return &provider{version: version, env: env, resources: newResources()}
}

func capabilities() *tfprotov6.ServerCapabilities {
	return &tfprotov6.ServerCapabilities{GetProviderSchemaOptional: true, PlanDestroy: true}
}

// GetMetadata lists the resources and data sources.
func (p *provider) GetMetadata(context.Context, *tfprotov6.GetMetadataRequest) (*tfprotov6.GetMetadataResponse, error) {
	out := &tfprotov6.GetMetadataResponse{ServerCapabilities: capabilities()}
	for name := range p.resources {
		out.Resources = append(out.Resources, tfprotov6.ResourceMetadata{TypeName: name})
		out.DataSources = append(out.DataSources, tfprotov6.DataSourceMetadata{TypeName: name})
	}
	return out, nil
}

// GetProviderSchema describes the provider block, the resources and the data sources.
func (p *provider) GetProviderSchema(context.Context, *tfprotov6.GetProviderSchemaRequest) (*tfprotov6.GetProviderSchemaResponse, error) {
	block := &tfprotov6.SchemaBlock{Attributes: []*tfprotov6.SchemaAttribute{{Name: acceptDataLoss, Type: tftypes.Bool, Optional: true}}}
	for _, name := range providerArguments {
		attribute := &tfprotov6.SchemaAttribute{Name: name, Type: tftypes.String, Optional: true, Sensitive: name == "key"}
		block.Attributes = append(block.Attributes, attribute)
	}
	out := &tfprotov6.GetProviderSchemaResponse{
		ServerCapabilities: capabilities(),
		Provider:           &tfprotov6.Schema{Block: block},
		ResourceSchemas:    map[string]*tfprotov6.Schema{},
		DataSourceSchemas:  map[string]*tfprotov6.Schema{},
	}
	for name, r := range p.resources {
		out.ResourceSchemas[name] = r.schema
		out.DataSourceSchemas[name] = r.dataSchema
	}
	return out, nil
}

// ValidateProviderConfig accepts every block, because the environment may complete it.
func (p *provider) ValidateProviderConfig(_ context.Context, in *tfprotov6.ValidateProviderConfigRequest) (
	*tfprotov6.ValidateProviderConfigResponse, error,
) {
	return &tfprotov6.ValidateProviderConfigResponse{PreparedConfig: in.Config}, nil
}

// ConfigureProvider connects to the cluster. With unknown arguments it does not, because the environment may name another cluster.
func (p *provider) ConfigureProvider(ctx context.Context, in *tfprotov6.ConfigureProviderRequest) (
	*tfprotov6.ConfigureProviderResponse, error,
) {
	types := map[string]cty.Type{acceptDataLoss: cty.Bool}
	for _, name := range providerArguments {
		types[name] = cty.String
	}
	config, err := decode(in.Config, cty.Object(types))
	if err == nil && config.known() {
		p.cluster, err = connect(ctx, config, p.env, p.version)
	}
	var d diagnostics
	d.warn("Unknown keys in cloud_init are ignored",
		droppedCloudInitKeys(".", cmp.Or(p.env("TF_DATA_DIR"), ".terraform"))...)
	d.fail("Cannot connect to the debvisor cluster", "", err)
	return &tfprotov6.ConfigureProviderResponse{Diagnostics: d}, nil
}

// StopProvider has nothing to do: the library cancels the contexts of all calls.
func (p *provider) StopProvider(context.Context, *tfprotov6.StopProviderRequest) (*tfprotov6.StopProviderResponse, error) {
	return &tfprotov6.StopProviderResponse{}, nil
}
