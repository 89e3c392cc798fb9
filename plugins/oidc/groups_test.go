package oidc_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/oidc"
)

func TestGroupOverageIsReported(t *testing.T) {
	t.Parallel()
	l := startLiar(t)
	type claims = map[string]any
	external := claims{"groups": "src1"}
	for name, tt := range map[string]struct {
		claims      claims
		groupsClaim string
		grants      []string
		refused     bool
	}{
		"_claim_names":           {claims{"_claim_names": external}, "", []string{"ops"}, true},
		"hasgroups":              {claims{"hasgroups": true}, "", []string{"ops"}, true},
		"before a default grant": {claims{"_claim_names": external}, "", []string{"ops", "*"}, true},
		"a custom claim":         {claims{"_claim_names": claims{"teams": "src1"}}, "teams", []string{"ops"}, true},
		"groups do not matter":   {claims{"_claim_names": external}, "", []string{"*"}, false},
		"app roles are used":     {claims{"_claim_names": external, "hasgroups": true}, "roles", []string{"ops", "*"}, false},
		"groups are included":    {claims{"hasgroups": true, "groups": []string{"ops"}}, "", []string{"ops"}, false},
		"the user has no groups": {claims{"_claim_names": claims{"address": "src1"}}, "", []string{"ops", "*"}, false},
	} {
		all := l.claims()
		delete(all, "groups")
		all["_claim_sources"] = claims{"src1": claims{"endpoint": l.issuer + "/groups"}}
		maps.Copy(all, tt.claims)
		l.token = func() string { return sign(t, jose.RS256, l.key, "k", all) }
		l.row.GroupsClaim, l.row.Grants = tt.groupsClaim, nil
		for _, group := range tt.grants {
			l.row.Grants = append(l.row.Grants, api.OIDCGrant{Group: group})
		}
		_, err := l.finish(t)
		reported := api.CodeOf(err) == api.CodeForbidden && strings.Contains(err.Error(), "group overage")
		if reported != tt.refused || !reported && err != nil {
			t.Errorf("%s: got %v; want refused: %v", name, err, tt.refused)
		}
	}
}

func TestGrantedGroupSurvivesALongList(t *testing.T) {
	t.Parallel()
	l := startLiar(t)
	l.row.Grants = []api.OIDCGrant{{Group: "ops"}}
	claims := l.claims()
	claims["groups"] = append(slices.Repeat([]string{"other"}, oidc.GroupsMax), "ops")
	l.token = func() string { return sign(t, jose.RS256, l.key, "k", claims) }
	if who, err := l.finish(t); err != nil || !slices.Contains(who.Groups, "ops") {
		t.Errorf("the granted group is lost (error: %v)", err)
	}
}
