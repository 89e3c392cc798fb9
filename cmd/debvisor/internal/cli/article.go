package cli

import (
	"strings"

	"github.com/debvisor/debvisor/api"
)

// singular turns the plural that a noun has for help into its singular.
func singular(many string) string {
	if stem, ok := strings.CutSuffix(many, "ies"); ok {
		return stem + "y"
	}
	return strings.TrimSuffix(strings.Replace(many, "s and ", " or ", 1), "s")
}

// withArticle puts "a" or "an" before the name of a kind of object.
func withArticle(one string) string {
	switch {
	case one == api.KindVM:
		return "a VM"
	case strings.IndexAny(one, "aeioAEIO") == 0, strings.HasPrefix(one, "MFA"), strings.HasPrefix(one, "LDAP"):
		return "an " + one
	}
	return "a " + one
}
