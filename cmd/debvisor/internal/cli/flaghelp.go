package cli

import (
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// addFlagHelp lets cobra's templates call flagHelp.
var addFlagHelp = sync.OnceFunc(func() { cobra.AddTemplateFunc("flagHelp", flagHelp) })

// plainValue hides a value's method IsBoolFlag.
type plainValue struct{ pflag.Value }

// flagHelp lists flags within width columns; 0: no limit. It omits the [=true|false] that pflag appends to every switch, which
// would leave little room for the descriptions.
func flagHelp(flags *pflag.FlagSet, width int) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	shown.SortFlags = flags.SortFlags
	flags.VisitAll(func(flag *pflag.Flag) {
		copied := *flag
		if flag.Value.Type() == "bool" {
			copied.Value = plainValue{flag.Value}
		}
		shown.AddFlag(&copied)
	})
	return shown.FlagUsagesWrapped(width)
}
