// Package flag serves feature flags. Every node evaluates them from its own replica, so the service has no loop. See
// docs/guide/flags.md.
package flag
