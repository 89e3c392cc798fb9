package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// SignInLDAP is SignIn for a user of an LDAP provider.
func (c *Client) SignInLDAP(ctx context.Context, provider, user, password, code string) (*api.SignedIn, error) {
	in := map[string]string{"ldap": provider, "user": user, "password": password}
	if code != "" {
		in["code"] = code
	}
	return result[api.SignedIn](ctx, c, &call{method: http.MethodPost, path: "/v1/sessions", in: in, wait: onceWait}, nil)
}

// TestLDAP explains each step of a sign-in. A step that fails is part of the result, not an error.
func (c *Client) TestLDAP(ctx context.Context, provider string, in api.LDAPTestRequest) (*api.LDAPTest, error) {
	path := "/v1/ldap_providers/" + url.PathEscape(provider) + "/test"
	return result[api.LDAPTest](ctx, c, &call{method: http.MethodPost, path: path, in: in, wait: onceWait}, nil)
}
