package agent

import (
	"fmt"
	"time"

	"github.com/debvisor/debvisor/plugins"
)

// endingText tells people how a guest was ended.
func endingText(ending plugins.Ending, grace time.Duration) string {
	switch {
	case ending == plugins.EndedByAgent:
		return "shut down through the guest agent"
	case ending == plugins.EndedByACPI:
		return "shut down through ACPI: the guest agent did not respond in time"
	case grace > 0:
		return fmt.Sprintf("force stopped: it did not shut down within %v", grace)
	}
	return "force stopped"
}
