// Package audit records refusals and disclosures, and streams the audit log (cluster/audit). See docs/guide/audit.md.
package audit
