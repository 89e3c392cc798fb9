package api

import (
	"cmp"
	"crypto/tls"
	"errors"
	"path"
	"slices"
	"strings"
	"time"
)

// KindServiceCertificate is the kind of ServiceCertificate.
const KindServiceCertificate = "service_certificate"

var serviceCertificateKind = describe[ServiceCertificate](
	Kind{Name: KindServiceCertificate, Plural: "service_certificates", UserEdits: true, Access: hostConfigAccess, Since: 2}).
	filtersBy("nodes").selects("nodes").owned()

// CertificateService is the organizational unit in the subject of a service certificate.
const CertificateService = "service"

// Limits of service certificates.
const (
	ServiceCertificatesMax   = 32
	ServiceCertificateTTL    = 30 * 24 * time.Hour // the default
	ServiceCertificateTTLMin = time.Minute
	ServiceCertificateTTLMax = 90 * 24 * time.Hour
)

const nodePlaceholder = "{node}"

// ServiceCertificate is a certificate from the cluster's CA for another service on the hosts. Each selected node gets its own
// key and certificate as files, and rotates them. Saving it needs the permission to execute host_command.
type ServiceCertificate struct {
	Meta
	Names []string `json:"names"` // DNS names; {node} stands for the name of the node
	// labels of the nodes; default: all. Witnesses are never selected
	Nodes     map[string]string `json:"nodes,omitzero"`
	Directory string            `json:"directory"` // receives cert.pem, key.pem and ca.pem
	// group of the host that may read key.pem; empty: only root may
	Group string        `json:"group,omitzero"`
	TTL   time.Duration `json:"ttl_ns,omitzero"` // validity of each certificate; default: 30 days
	// command that runs as root after the files have changed
	Reload      []string `json:"reload,omitzero" private:"command" hide:"all"`
	Description string   `json:"description,omitzero"`
}

// RequiredPermissions implements Actor.
func (c *ServiceCertificate) RequiredPermissions() []RequiredPermission {
	return []RequiredPermission{HostCommandPermission()}
}

// Selects reports whether the certificate is for a node, which may be nil.
func (c *ServiceCertificate) Selects(n *Node) bool {
	return n != nil && !n.Witness && MatchLabels(n.Labels, c.Nodes)
}

// NamesOn lists the DNS names in the certificate of one node.
func (c *ServiceCertificate) NamesOn(node string) (names []string) {
	for _, name := range c.Names {
		names = append(names, strings.ReplaceAll(name, nodePlaceholder, node))
	}
	return names
}

// Validity is TTL, with its default.
func (c *ServiceCertificate) Validity() time.Duration { return cmp.Or(c.TTL, ServiceCertificateTTL) }

// Validate implements Object.
func (c *ServiceCertificate) Validate() error {
	var p problems
	c.check(&p, false)
	checkDescription(&p, c.Description)
	checkLabels(&p, "nodes", c.Nodes)
	// A short name, an IP address or a wildcard could be that of a node that joins later.
	checkCertificateNames(&p, c.Names, "no wildcards", func(name string) string { return strings.ReplaceAll(name, nodePlaceholder, "n") })
	checkText(&p, "directory", c.Directory, TextLengthMax)
	switch dir, shown := c.Directory, CleanText(c.Directory, TextLengthMax); {
	case !path.IsAbs(dir) || dir != path.Clean(dir) || dir == "/":
		_ = p.add("directory", "is %q", shown).Allow(`an absolute path without ".." or a final slash`)
	case PathWithin(dir, "/proc", "/sys", "/dev", "/run", "/tmp"):
		_ = p.add("directory", "%s does not survive a reboot", shown).Do("choose a directory below /etc")
	case isOwnPath(dir):
		_ = p.add("directory", "%s belongs to debvisor", shown).Do("choose a directory of the service")
	}
	if c.Group != "" && !isHostWord(strings.TrimPrefix(c.Group, "_"), "._-") {
		_ = p.add("group", "is %q", CleanText(c.Group, NameLengthMax)).Allow("the name of a group on the hosts")
	}
	if ttl := c.Validity(); ttl < ServiceCertificateTTLMin || ttl > ServiceCertificateTTLMax {
		_ = p.add("ttl_ns", "is %v", ttl).Allow("%v to %v", ServiceCertificateTTLMin, ServiceCertificateTTLMax)
	}
	checkHostArgv(&p, "reload", c.Reload)
	return p.err()
}

// RefuseServiceCertificate is the tls.Config.VerifyConnection of both ends of an API connection. The cluster's CA also
// signs service certificates, so a valid chain does not show that the peer is a node or a user.
func RefuseServiceCertificate(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return nil
	}
	leaf := state.PeerCertificates[0]
	if len(leaf.URIs) == 0 || leaf.URIs[0].Scheme != "debvisor" || !slices.Contains(leaf.Subject.OrganizationalUnit, CertificateService) {
		return nil
	}
	return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates,
		Err: errors.New("a service certificate does not identify a node or a user")}
}
