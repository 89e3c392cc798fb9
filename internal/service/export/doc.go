// Package export writes the configuration of a cluster or a tenant as one HCL file. It shows each object as a read would, so the
// file has only what the caller may see.
//
// See docs/hcl.md.
package export
