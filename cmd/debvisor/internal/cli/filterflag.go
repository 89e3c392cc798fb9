package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/debvisor/debvisor/api"
)

// The server cannot see a flag that was repeated or left empty, so the checks of this file belong to the client.

// selectorFlags name the objects that a command shows or acts on. Where one takes a single value, a second is refused.
var selectorFlags = strings.Fields(`action actor cluster control copy-to device disk dismiss event expr from from-vm grep group image
	kept metric network node object outcome owner plugin pool region request role rotation rule search severity snapshot standard
	store target tenant to type user verb volume witness`)

// contextFlags are the selector flags that an alias or a wrapper script sets and its caller overrides, so the last one counts.
var contextFlags = []string{"cluster", "region", "tenant"}

// filterFlags are lists that restrict a command or an object, and match everything if they are omitted.
var filterFlags = strings.Fields("addresses fingerprint from kind limit match model node nodes port range selector tenant-only tenants vms")

// narrowingFlags are the selector flags without which a command changes more objects.
var narrowingFlags = []string{"backup prune --store", "backup restore --disk", "compliance fix --rule", "backup copy --store",
	"backup exclude --disk", "backup restore --store"}

// editVerbs are the commands that can remove a stored filter.
var editVerbs = []string{"enable", "schedule", "set", "update"}

const clearFilterFlag = "clear-filter"

// filtersOf lists the filter flags of a command.
func filtersOf(cmd *cobra.Command) []string {
	return slices.DeleteFunc(slices.Clone(filterFlags), func(name string) bool {
		f := cmd.Flags().Lookup(name)
		if f == nil {
			return true
		}
		_, isList := f.Value.(pflag.SliceValue)
		return !isList
	})
}

// offerClearFilter adds --clear-filter to the commands that edit a filter, because an empty value may come from an unset variable.
func offerClearFilter(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		offerClearFilter(sub)
	}
	if !slices.Contains(editVerbs, cmd.Name()) {
		return
	}
	if filters := filtersOf(cmd); len(filters) > 0 {
		cmd.Flags().StringSlice(clearFilterFlag, nil, "remove the setting of this flag: "+strings.Join(filters, ", ")+"; may be repeated")
	}
}

// clearFilters gives the flags that --clear-filter names an empty value.
func clearFilters(cmd *cobra.Command) error {
	names, _ := cmd.Flags().GetStringSlice(clearFilterFlag)
	for _, name := range names {
		if filters := filtersOf(cmd); !slices.Contains(filters, name) {
			return usage(cmd, "--%s %q is unknown (allowed: %s)", clearFilterFlag, name, strings.Join(filters, ", "))
		}
		if cmd.Flags().Changed(name) {
			return usage(cmd, "--%s and --%s %[1]s cannot be used together", name, clearFilterFlag)
		}
	}
	for _, name := range names {
		f := cmd.Flags().Lookup(name)
		if err := cmd.Flags().Set(name, ""); err != nil {
			return err
		}
		if list := f.Value.(pflag.SliceValue); len(list.GetSlice()) == 0 { // the server refuses an empty list, so make it nil
			if err := list.Replace(nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// recordedValue remembers each text that a flag was given.
type recordedValue struct {
	pflag.Value
	texts []string
}

// Set implements pflag.Value.
func (r *recordedValue) Set(text string) error {
	r.texts = append(r.texts, text)
	return r.Value.Set(text)
}

// guardFlags makes the command of a command line check its flags before it runs.
func (a *app) guardFlags(root *cobra.Command, args []string) {
	cmd, _, err := root.Find(args)
	if err != nil || cmd.RunE == nil {
		return
	}
	cmd.Flags().AddFlagSet(cmd.InheritedFlags())
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if kind := f.Value.Type(); kind == "stringToString" || kind == "string" && slices.Contains(selectorFlags, f.Name) {
			f.Value = &recordedValue{Value: f.Value}
		}
	})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var given []*pflag.Flag
		cmd.Flags().Visit(func(f *pflag.Flag) { given = append(given, f) })
		for _, f := range given {
			if err := a.checkFlag(cmd, f); err != nil {
				return err
			}
		}
		if err := clearFilters(cmd); err != nil {
			return err
		}
		return run(cmd, args)
	}
}

func (a *app) checkFlag(cmd *cobra.Command, f *pflag.Flag) error {
	if cmd.Root().PersistentFlags().Lookup(f.Name) == f {
		if err := a.checkGlobalFlag(cmd, f); err != nil {
			return err
		}
	}
	switch v := f.Value.(type) {
	case *recordedValue:
		if v.Type() == "stringToString" {
			return checkKeys(cmd, strings.Split(strings.Join(v.texts, ","), ","))
		}
		repeated := len(slices.Compact(v.texts)) > 1
		if repeated && slices.Contains(contextFlags, f.Name) {
			a.notef("%s--%s is given more than once; the last value counts", api.PlanWarning, f.Name)
		} else if repeated {
			return usage(cmd, "--%s is given more than once, but takes only one value", f.Name)
		}
		if v.String() == "" && slices.Contains(narrowingFlags, shortPath(cmd)+" --"+f.Name) {
			return emptyFlag(cmd, f.Name)
		}
	case pflag.SliceValue:
		if !slices.Contains(filterFlags, f.Name) || strings.Join(v.GetSlice(), "") != "" {
			return nil
		}
		if !slices.Contains(editVerbs, cmd.Name()) {
			return emptyFlag(cmd, f.Name)
		}
		return usage(cmd, "--%s is empty; give it a value, or remove the setting with --%s %[1]s", f.Name, clearFilterFlag)
	}
	return nil
}

// flagGroupError words cobra's refusal of a combination of flags.
func flagGroupError(cmd *cobra.Command) error {
	err := cmd.ValidateFlagGroups()
	cmd.Flags().Visit(func(f *pflag.Flag) {
		for _, group := range f.Annotations["cobra_annotation_mutually_exclusive"] {
			given := slices.DeleteFunc(strings.Fields(group), func(name string) bool { return !cmd.Flags().Changed(name) })
			if len(given) > 1 {
				err = fmt.Errorf("--%s cannot be used together", strings.Join(given, " and --"))
			}
		}
	})
	return usage(cmd, "%w", err)
}

// emptyFlag refuses a filter without a value, as an unset shell variable leaves it.
func emptyFlag(cmd *cobra.Command, name string) error {
	return usage(cmd, "--%s is empty; give it a value, or omit it", name)
}

// checkKeys refuses KEY=VALUE pairs that give one key two values. It shows no value, which may be a secret.
func checkKeys(cmd *cobra.Command, pairs []string) error {
	values := map[string]string{}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		if first, twice := values[key]; twice && first != value {
			return usage(cmd, "the command names a key twice: %q can have only one value", key)
		}
		values[key] = value
	}
	return nil
}

// parseLabelFilter reads a --label flag that selects objects. An empty value would match every object without the label.
func parseLabelFilter(cmd *cobra.Command, pairs []string) (map[string]string, error) {
	labels, err := parseLabels(cmd, pairs)
	if err != nil {
		return nil, err
	}
	if cmd.Flags().Changed("label") && len(labels) == 0 || slices.Contains(slices.Collect(maps.Values(labels)), "") {
		return nil, usage(cmd, "--label requires a key and a value, e.g. env=test")
	}
	return labels, nil
}
