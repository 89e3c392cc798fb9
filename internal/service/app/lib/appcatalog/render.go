// Package appcatalog has the files of the marketplace: the HCL of an app with the rules that confine it, the signed index of
// a catalog, and the apps that ship with debvisor. It needs no cluster.
package appcatalog

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

// NameVariable holds the name of the installation. An app need not declare it.
const NameVariable = "name"

// evaluatedBytesMax bounds the memory that a publisher's file can take on a node.
const evaluatedBytesMax = 8 << 20

// Installation is what an app is evaluated with.
type Installation struct {
	Tenant, Name string
	Variables    map[string]string
}

func fileOf(app *api.CatalogApp) spec.File {
	return spec.File{Name: app.Ref() + ".hcl", Data: []byte(app.HCL)}
}

// blocksOf refuses every block that an app may not have, whatever its variables are.
func blocksOf(app *api.CatalogApp) (hclsyntax.Blocks, error) {
	file := fileOf(app)
	parsed, problems := spec.ParseSyntax(file.Data, file.Name)
	if problems.HasErrors() {
		return nil, api.Errorf(api.CodeInvalid, "%s", api.CleanText(problems.Error(), api.TextLengthMax))
	}
	body := parsed.Body.(*hclsyntax.Body)
	allowed := []string{api.KindVM, api.KindVolume, api.KindImage, api.KindNetwork, api.KindFirewall, "variable", "locals", "output"}
	for _, b := range body.Blocks {
		if !slices.Contains(allowed, b.Type) {
			return nil, api.Errorf(api.CodeInvalid, "%s:%d: an app cannot have a %s block", file.Name, b.TypeRange.Start.Line,
				api.CleanText(b.Type, api.NameLengthMax)).Allow("%s", strings.Join(allowed, ", "))
		}
	}
	if set := body.Attributes["set"]; set != nil {
		return nil, api.Errorf(api.CodeInvalid, "%s:%d: an app cannot choose its set", file.Name, set.NameRange.Start.Line)
	}
	return body.Blocks, nil
}

// Variables lists the settings of an app, without its name.
func Variables(ctx context.Context, app *api.CatalogApp) ([]api.AppVariable, error) {
	if _, err := blocksOf(app); err != nil {
		return nil, err
	}
	declared, err := spec.VariablesContext(ctx, []spec.File{fileOf(app)})
	if err != nil {
		return nil, err
	}
	var variables []api.AppVariable
	for _, v := range declared {
		if v.Name != NameVariable {
			variables = append(variables, api.AppVariable{Name: v.Name, Type: v.Type, Description: v.Description, Default: v.Default,
				Required: v.Required, Secret: v.Secret})
		}
	}
	return variables, nil
}

// Render evaluates an app, and refuses it if it reaches beyond its installation.
func Render(ctx context.Context, app *api.CatalogApp, in Installation) (*spec.Set, error) {
	set, err := Evaluate(ctx, app, in)
	if err != nil {
		return nil, err
	}
	return set, confine(set, in)
}

// Evaluate is Render for a version that was already installed, whose objects are only compared.
func Evaluate(ctx context.Context, app *api.CatalogApp, in Installation) (*spec.Set, error) {
	blocks, err := blocksOf(app)
	if err != nil {
		return nil, err
	}
	if value, given := in.Variables[NameVariable]; given && value != in.Name {
		return nil, api.Invalid("variables", "%s is the name of the installation", NameVariable).Do("set it with --name").
			Unless("name", "enter it as the name")
	}
	files := []spec.File{fileOf(app)}
	declaresName := func(b *hclsyntax.Block) bool { return b.Type == "variable" && slices.Contains(b.Labels, NameVariable) }
	if !slices.ContainsFunc(blocks, declaresName) {
		files = append(files, spec.File{Name: "installation", Data: []byte(`variable "name" {}`)})
	}
	values := map[string]string{NameVariable: in.Name}
	maps.Copy(values, in.Variables)
	return spec.ParseContext(ctx, files, spec.Options{Vars: values, Tenant: in.Tenant, SizeMax: evaluatedBytesMax})
}
