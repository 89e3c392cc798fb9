package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/lib/vmdisks"
)

// formatHCL is the value of -o that prints objects as apply reads them.
const formatHCL = "hcl"

// offerHCL adds -o hcl to the show or list command of a writable kind. It prints the stored objects, whatever status the
// command adds in other formats.
func offerHCL(a *app, n *noun[anyObject], cmd *cobra.Command) {
	if cmd == nil || cmd.RunE == nil {
		return
	}
	annotate(cmd, extraFormats, strings.TrimSpace(cmd.Annotations[extraFormats]+" "+formatHCL))
	if cmd.Long == "" {
		cmd.Long = cmd.Short + "."
	}
	cmd.Long += "\n\nWith -o hcl, the output is a file for debvisor apply."
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if a.format != formatHCL {
			return run(cmd, args)
		}
		o, err := hclListOptions(cmd, a.scope(n.kind))
		if err != nil {
			return err
		}
		c, err := a.client()
		if err != nil {
			return err
		}
		objects, err := selectForHCL(c, n, cmd, args, o)
		if err != nil {
			return err
		}
		return a.printHCL(cmd.Context(), n.kind, objects, newVolumeReader(c, o.ReadOptions), cmd.Name() == "list")
	}
}

func selectForHCL(c *client.Client, n *noun[anyObject], cmd *cobra.Command, args []string, o client.ListOptions) ([]anyObject, error) {
	if isSingleton(n.kind) {
		args = []string{api.ConfigName}
	} else if cmd.Name() == "list" && len(args) > 0 {
		return nil, usage(cmd, "with -o hcl, list takes no arguments; filter with --search or --label")
	}
	if len(args) == 0 {
		list, err := n.list(cmd.Context(), c, o)
		if err != nil {
			return nil, err
		}
		return list.Items, nil
	}
	var objects []anyObject
	for _, name := range args {
		object, err := n.get(cmd.Context(), c, o.Tenant, name, o.ReadOptions)
		if err != nil {
			return nil, err
		}
		objects = append(objects, *object)
	}
	return objects, nil
}

// hclListOptions reads the standard filters of a command, and refuses its other flags.
func hclListOptions(cmd *cobra.Command, tenant string) (client.ListOptions, error) {
	var refused string
	flags := cmd.LocalFlags()
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Changed && !slices.Contains([]string{"all-tenants", "at", "label", "search", "stale"}, f.Name) {
			refused = f.Name
		}
	})
	if refused != "" {
		return client.ListOptions{}, usage(cmd, "--%s cannot be combined with -o hcl", refused)
	}
	var s selection // a flag that the command lacks has the zero value
	s.all, _ = flags.GetBool("all-tenants")
	s.at, _ = flags.GetUint64("at")
	s.labels, _ = flags.GetStringSlice("label")
	s.search, _ = flags.GetString("search")
	s.stale, _ = flags.GetBool("stale")
	return s.options(cmd, tenant)
}

func (a *app) printHCL(ctx context.Context, kind api.Kind, objects []anyObject, volumes *volumeReader, listed bool) error {
	var blocks []string
	for _, stored := range objects {
		object, err := stored.typed(kind)
		if err != nil {
			return err
		}
		if listed && !api.Declarable(object) {
			continue
		}
		if vm, ok := object.(*api.VM); ok {
			if vm, err = volumes.present(ctx, vm); err != nil {
				return err
			}
			object = vmdisks.Declared(vm)
		}
		text, err := spec.Format(kind.Name, object)
		if err != nil {
			return err
		}
		blocks = append(blocks, string(text))
	}
	a.printf("%s", strings.Join(blocks, "\n"))
	return nil
}
