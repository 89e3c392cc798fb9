// Package certificate renews certificates. The leader (cluster/control/certificate) orders them with ACME, and nodes install
// those of the cluster's CA for their own programs (agent/hostconfig/servicecert). It also takes an uploaded certificate for the
// panel. See docs/guide/acme.md, service-certificates.md and certificates.md.
package certificate
