package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
)

// appRow is an installation with its state.
type appRow struct {
	api.App
	State     string `json:"state,omitzero"`
	Available string `json:"available,omitzero"`
	Withdrawn string `json:"withdrawn,omitzero"`
}

func installedApps() *noun[appRow] {
	n := nounOf(api.KindApp, "installed apps",
		keptColumn("NAME", func(r *appRow) string { return r.Name }),
		textColumn("APP", func(r *appRow) string { return r.Catalog + "/" + r.App.App }),
		keptColumn("VERSION", func(r *appRow) string {
			if r.Withdrawn != "" {
				return r.Version + " (withdrawn)"
			}
			return r.Version
		}),
		keptColumn("STATE", func(r *appRow) string { return dash(r.State) }),
		textColumn("UPGRADE", func(r *appRow) string { return dash(r.Available) }))
	n.watches = []string{api.KindApp, api.KindInstance}
	stored := n.list
	n.list = func(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[appRow], error) {
		list, err := stored(ctx, c, o)
		if err != nil || o.At != 0 {
			return list, err
		}
		all, err := c.AppStatuses(ctx, tenantOf(o))
		for _, status := range all {
			if at := slices.IndexFunc(list.Items, func(r appRow) bool { return r.ID == status.Installation.ID }); at >= 0 {
				list.Items[at] = appRow{list.Items[at].App, status.State, status.Available, status.Withdrawn}
			}
		}
		return list, err
	}
	return n
}

func appCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "app", Short: "Install, upgrade and remove apps from catalogs",
		Example: "  debvisor app search\n  debvisor app install postgresql --name db --var memory=2GiB"}
	cmd.AddCommand(installedApps().listCommand(a), searchAppsCommand(a), showAppCommand(a), installAppCommand(a), upgradeAppCommand(a),
		removeAppCommand(a))
	return cmd
}

func searchAppsCommand(a *app) *cobra.Command {
	return &cobra.Command{Use: "search [WORD...]", Short: "Search the catalogs for apps",
		Example: "  debvisor app search\n  debvisor app search database", Args: cobra.ArbitraryArgs,
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			offers, err := c.AppOffers(ctx, a.tenantName(), strings.Join(args, " "))
			if err != nil {
				return err
			}
			return showRows(a, "apps", offers,
				keptColumn("APP", func(o *api.AppOffer) string { return o.Catalog + "/" + o.Name }),
				keptColumn("VERSION", func(o *api.AppOffer) string { return o.Version }),
				textColumn("DESCRIPTION", func(o *api.AppOffer) string {
					if o.Unavailable != "" {
						return "unavailable: " + o.Unavailable
					}
					return o.Description
				}))
		})}
}

// findApp reads [CATALOG/]APP[@VERSION]. Without a catalog, only one may have the app.
func (a *app) findApp(ctx context.Context, c *client.Client, text string) (api.AppRequest, error) {
	name, version, versioned := strings.Cut(text, "@")
	if err := api.CheckAppVersion("version", version); versioned && err != nil {
		return api.AppRequest{}, err
	}
	if catalog, app, qualified := strings.Cut(name, "/"); qualified {
		return api.AppRequest{Catalog: catalog, App: app, Version: version}, nil
	}
	offers, err := c.AppOffers(ctx, a.tenantName(), "")
	if err != nil {
		return api.AppRequest{}, err
	}
	offers = slices.DeleteFunc(offers, func(o api.AppOffer) bool { return o.Name != name })
	switch len(offers) {
	case 0:
		return api.AppRequest{}, api.Errorf(api.CodeNotFound, "there is no app %q", name).Do("see: debvisor app search, or: debvisor app list")
	case 1:
		return api.AppRequest{Catalog: offers[0].Catalog, App: name, Version: version}, nil
	}
	return api.AppRequest{}, api.Errorf(api.CodeInvalid, "several catalogs have an app named %s", name).
		Do("name one, e.g. %s/%s or %s/%[2]s", offers[0].Catalog, name, offers[1].Catalog)
}

func showAppCommand(a *app) *cobra.Command {
	var source bool
	cmd := &cobra.Command{Use: "show NAME|CATALOG/APP[@VERSION]", Short: "Show an installed app, or an app of a catalog",
		Example: "  debvisor app show db\n  debvisor app show debvisor/postgresql --source",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(installedApps())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		if !strings.ContainsAny(args[0], "/@") {
			status, err := c.AppStatus(ctx, a.tenantName(), args[0])
			switch {
			case err == nil && source:
				return a.showAppSource(status.Installation.HCL)
			case err == nil:
				return a.showAppStatus(status)
			case api.CodeOf(err) != api.CodeNotFound:
				return err
			}
		}
		ref, err := a.findApp(ctx, c, args[0])
		if err != nil {
			return err
		}
		offer, err := c.AppOffer(ctx, a.tenantName(), ref.Catalog, ref.App, ref.Version)
		if err != nil {
			return err
		}
		if source {
			return a.showAppSource(offer.HCL)
		}
		return a.showOffer(offer)
	})
	cmd.Flags().BoolVar(&source, "source", false, "print the app's HCL")
	return cmd
}

func (a *app) showAppSource(text string) error {
	if a.structured() {
		return a.emit(map[string]string{"hcl": text})
	}
	for line := range strings.Lines(text) {
		parts := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		for i := range parts {
			parts[i] = clean(parts[i])
		}
		a.printf("%s\n", strings.Join(parts, "\t"))
	}
	return nil
}

func (a *app) showOffer(offer *api.AppOffer) error {
	if a.structured() {
		return a.emit(offer)
	}
	a.say(2, fmt.Sprintf("%s/%s@%s: %s", offer.Catalog, offer.Name, offer.Version, cmp.Or(offer.Description, "no description")))
	a.say(2, "versions that you may install: "+cmp.Or(strings.Join(offer.Versions, ", "), "none"))
	if offer.Unavailable != "" {
		a.say(2, "unavailable: "+offer.Unavailable)
	}
	if len(offer.Variables) > 0 {
		a.printf("variables:\n")
	}
	for _, v := range offer.Variables {
		facts := v.Type
		if v.Secret {
			facts = "name of a secret"
		}
		if v.Required {
			facts += ", required"
		} else if v.Default != "" {
			facts += ", default " + v.Default
		}
		a.say(4, strings.TrimSuffix(fmt.Sprintf("  %s (%s): %s", v.Name, facts, v.Description), ": "))
	}
	return nil
}

func (a *app) showAppStatus(status *api.AppStatus) error {
	if a.structured() {
		return a.emit(status)
	}
	installed := &status.Installation
	a.say(2, fmt.Sprintf("app %s (%s/%s@%s) is %s", installed.Name, installed.Catalog, installed.App, installed.Version, status.State))
	if status.Problem != "" {
		a.say(4, "  problem: "+status.Problem)
	}
	if status.Withdrawn != "" {
		a.say(4, "  this version was withdrawn: "+status.Withdrawn)
	}
	if status.Available != "" {
		a.say(4, "  version "+status.Available+" is available")
	}
	for _, vm := range status.VMs {
		facts := slices.Concat([]string{vm.State}, vm.Addresses, []string{"score " + vulnScoreText(vm.Score)})
		a.say(4, "  vm "+vm.Name+": "+strings.Join(facts, ", "))
	}
	for _, volume := range status.Volumes {
		a.say(4, "  volume "+volume+": kept by upgrades and the removal")
	}
	if len(installed.Variables) > 0 {
		a.printf("variables:\n")
	}
	for _, name := range slices.Sorted(maps.Keys(installed.Variables)) {
		a.say(4, "  "+name+" = "+strings.TrimSpace(installed.Variables[name]))
	}
	var outputs setOutputs
	for _, o := range installed.Outputs {
		outputs = append(outputs, spec.Output{Name: o.Name, Description: o.Description, Text: o.Value})
	}
	a.showOutputs(outputs)
	return nil
}
