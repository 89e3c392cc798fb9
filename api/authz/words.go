package authz

import (
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// CheckWords refuses verbs and kinds that no request has: a rule that denies a
// misspelt one denies nothing. It is for those who take a role from somebody, and
// not for Apply: while a cluster is upgraded its nodes know different words, and
// roles that are stored already go on.
func CheckWords(r *api.Role) error {
	verbs := make([]string, 0, len(Verbs()))
	for _, v := range Verbs() {
		verbs = append(verbs, string(v))
	}
	kinds := kindNames()
	for i := range r.Rules {
		at := fmt.Sprintf("rules[%d].", i)
		if err := checkWords(at+"verbs", r.Rules[i].Verbs, verbs); err != nil {
			return err.On(api.KindRole, r.Name)
		}
		if err := checkWords(at+"kinds", r.Rules[i].Kinds, kinds); err != nil {
			return err.On(api.KindRole, r.Name)
		}
	}
	return nil
}

func checkWords(field string, words, known []string) *api.Error {
	for _, word := range words {
		if word == Any || slices.Contains(known, word) {
			continue
		}
		meant := ""
		if near := api.Nearest(word, known); near != "" {
			meant = fmt.Sprintf("; did you mean %q?", near)
		}
		return api.Invalid(field, "unknown value %q%s", word, meant).Allow("%s, or %s for all", strings.Join(known, ", "), Any)
	}
	return nil
}
