// Package oidc warns in plans about grants of OpenID Connect providers that never apply.
package oidc
