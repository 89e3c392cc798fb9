package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

// acceptAliases lets the subcommands of a kind take an alias, such as jane.doe, as their NAME.
func (a *app) acceptAliases(group *cobra.Command, kind string) {
	for _, sub := range group.Commands() {
		run := sub.RunE
		if run == nil || !strings.HasPrefix(sub.Use, sub.Name()+" NAME") {
			continue
		}
		sub.RunE = func(cmd *cobra.Command, args []string) error {
			names := make([]string, len(args))
			for i, typed := range args {
				names[i] = api.NameOfAlias(kind, typed)
				if names[i] != typed {
					a.notef("%s is an alias of %s %s", typed, kind, names[i])
				}
			}
			return run(cmd, names)
		}
	}
}
