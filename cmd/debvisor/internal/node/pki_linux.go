package node

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/plugins/vault"
)

// pkiConfig is the PKI engine of a Vault or OpenBao, which signs the certificates
// of a cluster that was made with it.
type pkiConfig struct {
	Address   string `hcl:"address"`
	CA        string `hcl:"ca,optional"` // file with certificates that it has to show one of, PEM; empty: those that the node trusts
	Namespace string `hcl:"namespace,optional"`
	Mount     string `hcl:"mount,optional"`      // of the engine; empty: pki
	Prefix    string `hcl:"roles,optional"`      // how the engine's roles begin, before -node and -user; empty: debvisor
	Auth      string `hcl:"auth"`                // token, approle or jwt
	AuthMount string `hcl:"auth_mount,optional"` // of the method; empty: as the method is named
	Role      string `hcl:"role,optional"`       // of approle its role ID, of jwt the role's name
	File      string `hcl:"file"`                // in the directory of credentials: the token, the secret ID or the JWT
}

// store is the block in the form that clients of a Vault take.
func (p *pkiConfig) store() *api.SecretStore {
	return &api.SecretStore{Meta: api.Meta{Name: "pki"}, Address: p.Address, Namespace: p.Namespace, Mount: p.Mount,
		Auth: api.SecretStoreAuth{Method: p.Auth, Mount: p.AuthMount, Role: p.Role, File: p.File}}
}

func (p *pkiConfig) validate() error {
	if p == nil {
		return nil
	}
	if err := api.CheckName("pki.roles", cmp.Or(p.Prefix, "debvisor")); err != nil {
		return err
	}
	if err := p.store().Validate(); err != nil {
		return api.AsError(err).OnMissing("pki", p.Address)
	}
	return nil
}

// Issuer is what signs the cluster's certificates; nil: the cluster itself does.
func (c *Config) Issuer() (cluster.Issuer, error) {
	if c.PKI == nil {
		return nil, nil
	}
	config, err := c.vaultOfNode(c.PKI.store(), c.PKI.CA)
	if err != nil {
		return nil, err
	}
	return vault.NewPKI(config, cmp.Or(c.PKI.Mount, "pki"), func(unit string) string { return cmp.Or(c.PKI.Prefix, "debvisor") + "-" + unit })
}
