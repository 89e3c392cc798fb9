package cli

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

// wallLayouts are the forms of a time without an offset.
var wallLayouts = []string{timeLayout, "2006-01-02T15:04:05", "2006-01-02 15:04", "2006-01-02T15:04"}

// pointArg rewrites a time as tables print it, in the local time zone, and a duration in days, into the
// forms that every node reads. Any other text is returned unchanged.
func pointArg(text string) string {
	for _, layout := range wallLayouts {
		if at, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return at.UTC().Format(time.RFC3339)
		}
	}
	return withoutDays(text)
}

// pointArgIn is pointArg in a named time zone, unless the name is empty. When the clocks change, it refuses a time that
// does not exist, and takes the first of a repeated one, as cron does.
func pointArgIn(flag, text, zoneName string) (string, error) {
	for _, layout := range wallLayouts {
		wall, err := time.Parse(layout, text)
		if err != nil || zoneName == "" {
			continue
		}
		zone, unknown := api.LoadZone("time_zone", zoneName)
		if unknown != nil {
			return "", unknown
		}
		for _, days := range []int{-1, 1} { // the offsets before and after a change
			_, offset := wall.AddDate(0, 0, days).In(zone).Zone()
			at := wall.Add(-time.Duration(offset) * time.Second)
			if _, actual := at.In(zone).Zone(); actual == offset {
				return at.Format(time.RFC3339), nil
			}
		}
		return "", api.Invalid(flag, "%s does not exist in %s, because the clocks change", text, zoneName).Do("choose another time")
	}
	return pointArg(text), nil
}

// withoutDays rewrites a duration such as "7d" for time.ParseDuration. Any other text is returned unchanged.
func withoutDays(text string) string {
	if d, err := api.ParseTimeSpan(text); err == nil && strings.HasSuffix(text, "d") {
		return d.String()
	}
	return text
}

// expandDays lets every duration flag of a command line take days, as tables print them.
func expandDays(root *cobra.Command, args []string) []string {
	cmd, _, err := root.Find(args)
	if err != nil {
		return args
	}
	args = slices.Clone(args)
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		name, value, joined := strings.Cut(args[i], "=")
		long, isFlag := strings.CutPrefix(name, "--")
		switch flag := cmd.Flag(long); {
		case !isFlag || flag == nil || flag.Value.Type() != "duration":
		case joined:
			args[i] = name + "=" + withoutDays(value)
		case i+1 < len(args):
			args[i+1] = withoutDays(args[i+1])
		}
	}
	return args
}
