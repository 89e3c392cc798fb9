// Package region pairs clusters. Their leaders call and probe each other, and copy objects, through cluster/region. See
// docs/guide/regions.md.
package region
