package cli

import (
	"encoding/json"
	"strings"

	"github.com/debvisor/debvisor/api/spec"
)

// setOutputs are the values of a set's output blocks.
type setOutputs []spec.Output

// MarshalJSON writes an object with the value of each output under its name.
func (outputs setOutputs) MarshalJSON() ([]byte, error) {
	values := map[string]json.RawMessage{}
	for _, o := range outputs {
		values[o.Name] = o.JSON
	}
	return json.Marshal(values)
}

// showOutputs prints outputs for people. Values are not wrapped, so that they can be copied.
func (a *app) showOutputs(outputs setOutputs) {
	if len(outputs) == 0 || a.structured() {
		return
	}
	a.printf("outputs:\n")
	for _, o := range outputs {
		if o.Description != "" {
			a.say(4, "  # "+o.Description)
		}
		lines := strings.Split(strings.TrimRight(o.Text, "\n"), "\n")
		if len(lines) == 1 {
			a.printf("  %s = %s\n", clean(o.Name), clean(lines[0]))
			continue
		}
		a.printf("  %s =\n", clean(o.Name))
		for _, line := range lines {
			a.printf("    %s\n", clean(line))
		}
	}
}
