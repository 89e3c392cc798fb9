// Package audit records refusals and disclosures, streams the audit log (cluster/audit), and repairs a node's copy of it.
// See docs/guide/audit.md.
package audit
