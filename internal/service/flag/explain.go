package flag

import (
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// presentFlag says which variant a flag serves to whom.
func presentFlag(s *service.Story, key string) string {
	f := fsm.Flags.Get(s.View, key)
	switch {
	case !f.Enabled && len(f.Variants) == 0:
		return fmt.Sprintf("flag %s is disabled and serves off to everyone", key)
	case !f.Enabled:
		return fmt.Sprintf("flag %s is disabled, so applications use their own default", key)
	case len(f.Rules) == 0:
		return fmt.Sprintf("flag %s is enabled and serves %s to everyone", key, f.DefaultVariant())
	}
	var rules []string
	for i := range f.Rules {
		rules = append(rules, f.Rules[i].String())
	}
	return fmt.Sprintf("flag %s is enabled and serves %s; otherwise %s", key, strings.Join(rules, "; "), f.DefaultVariant())
}
