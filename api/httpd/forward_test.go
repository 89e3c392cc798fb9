package httpd_test

import "testing"

func TestAForwardNeedsThePermissionToUpdateItsVM(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.addNATGuests()
	ada := s.asRole("publisher", `{"rules":[{"verbs":["*"],"kinds":["forward"]},{"verbs":["read"],"kinds":["vm"]},
		{"verbs":["update"],"kinds":["vm"],"labels":{"env":"dev"}}]}`)
	ada(403, "PUT", "/v1/forwards/ssh", `{"vm":"prod","ports":["tcp/20022"]}`)
	ada(201, "PUT", "/v1/forwards/ssh", `{"vm":"dev","ports":["tcp/20022"]}`)
	ada(403, "PATCH", "/v1/forwards/ssh", `{"vm":"prod"}`)
	s.want(200, "PATCH", "/v1/forwards/ssh", `{"vm":"prod"}`)
	ada(403, "POST", "/v1/owners/forward/ssh", "")
}

func TestADeveloperGetsTheConditionsOfItsOwnTenant(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/team", `{}`)
	ada := s.as("ada", `"role":"developer","tenants":["team"]`)
	ada(200, "GET", "/v1/conditions?tenant=team", "")
	ada(403, "GET", "/v1/conditions?tenant=default", "")
}
