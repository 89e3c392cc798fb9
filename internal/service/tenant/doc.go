// Package tenant has the rules and routes with which a provider limits, suspends and resumes a tenant.
package tenant
