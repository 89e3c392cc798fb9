// Package certificate renews certificates. The leader (cluster/control/certificate) orders them with ACME, and nodes install
// those of the cluster's CA for their own programs (agent/hostconfig/servicecert). See docs/guide/acme.md and
// service-certificates.md.
package certificate
