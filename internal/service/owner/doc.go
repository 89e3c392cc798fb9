// Package owner shows whose permissions jobs, policies and similar objects act with, and lets a user take them over. Apply
// records the owners (fsm/owner.go), and package service checks them. See docs/guide/rbac.md.
package owner
