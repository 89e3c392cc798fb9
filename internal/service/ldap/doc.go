// Package ldap lets the users of an LDAP directory or Active Directory sign in.
//
// Only the leader contacts a directory, through lib/directory. cluster/signin checks a sign-in, and fsm/ldap.go stores its
// user. Package check compares the known users with the directory, and explains a sign-in for "debvisor ldap test". The result
// of the last check and of the last sign-in are the provider's integration_failed condition.
package ldap
