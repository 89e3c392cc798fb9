package api

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"
)

// KindCatalog is the kind of AppCatalog.
const KindCatalog = "catalog"

// BuiltinCatalog is the name of the catalog that ships with debvisor. A catalog with this name only restricts its use.
const BuiltinCatalog = "debvisor"

// Only admins write catalogs, because their keys decide which images count as signed.
var catalogKind = describe[AppCatalog](Kind{Name: KindCatalog, Plural: "catalogs", UserEdits: true, Access: AccessPublic, Since: 3}).
	filtersBy("tenants", "approved")

// Limits of catalogs.
const (
	CatalogsMax              = 50
	CatalogKeysMax           = 10
	CatalogEntriesMax        = 500  // app versions, approvals or withdrawals in one list
	CatalogVersionsKnownMax  = 5000 // versions whose content a catalog remembers
	CatalogIndexBytesMax     = 192 << 10
	CatalogSignatureBytesMax = 16 << 10
	CatalogFormat            = 1
	CatalogUpdateEvery       = time.Hour
	minisignKeyBytes         = 42 // algorithm, key ID and Ed25519 key
)

// AppCatalog is a trusted source of apps.
type AppCatalog struct {
	Meta
	Description string `json:"description,omitzero"`
	// address of the index; its signature is at the same address with .minisig appended; omitted: offline imports only
	URL       string            `json:"url,omitzero"`
	Keys      []string          `json:"keys,omitzero"`                     // minisign public keys of the trusted publishers
	Tenants   []string          `json:"tenants,omitzero" refers:"tenant"`  // tenants that may install its apps; default: all
	Approved  []string          `json:"approved,omitzero"`                 // APP@VERSION, or APP for every version; default: all
	Approvals []CatalogApproval `json:"approvals,omitzero" hcl:"approval"` // replace approved for single tenants
	Withdrawn []string          `json:"withdrawn,omitzero"`                // APP@VERSION or APP, in addition to the publisher's withdrawals
	Disabled  bool              `json:"disabled,omitzero"`                 // nobody may install its apps, and its images are not signed
}

// CatalogApproval lists the versions that one tenant may install.
type CatalogApproval struct {
	Name     string   `json:"name" hcl:"label" refers:"tenant"` // the tenant
	Approved []string `json:"approved"`                         // APP@VERSION, or APP for every version
}

// Serves reports whether a tenant may use the catalog.
func (c *AppCatalog) Serves(tenant string) bool {
	return !c.Disabled && (len(c.Tenants) == 0 || slices.Contains(c.Tenants, tenant))
}

// Approves reports whether a version is approved for a tenant.
func (c *AppCatalog) Approves(tenant, app, version string) bool {
	for _, a := range c.Approvals {
		if a.Name == tenant {
			return ListsApp(a.Approved, app, version)
		}
	}
	return len(c.Approved) == 0 || ListsApp(c.Approved, app, version)
}

// ListsApp reports whether a list has APP@VERSION or APP.
func ListsApp(list []string, app, version string) bool {
	return slices.Contains(list, app) || slices.Contains(list, app+"@"+version)
}

// Validate implements Object.
func (c *AppCatalog) Validate() error {
	var p problems
	c.check(&p, false)
	checkDescription(&p, c.Description)
	checkDownloadURL(&p, "url", c.URL)
	c.checkKeys(&p)
	checkDistinct(&p, "tenants", c.Tenants, CatalogEntriesMax, func(name string) { p.addErr(CheckName("tenants", name)) })
	checkAppList(&p, "approved", c.Approved)
	checkAppList(&p, "withdrawn", c.Withdrawn)
	var tenants []string
	for i, a := range c.Approvals {
		tenants = append(tenants, a.Name)
		field := fmt.Sprintf("approvals[%d].approved", i)
		checkAppList(&p, field, a.Approved)
		if len(a.Approved) == 0 {
			_ = p.add(field, "is empty").Do("to exclude a tenant, list the other ones in tenants")
		}
	}
	checkDistinct(&p, "approvals", tenants, CatalogEntriesMax, func(name string) {
		p.addErr(CheckName("approvals", name))
		if len(c.Tenants) > 0 && !slices.Contains(c.Tenants, name) {
			_ = p.add("approvals", "tenant %s is not listed in tenants", CleanText(name, NameLengthMax))
		}
	})
	return p.err()
}

// checkKeys repeats no value, because a user may have pasted a secret key.
func (c *AppCatalog) checkKeys(p *problems) {
	const allowed = "the second line of minisign.pub, which starts with RW"
	switch {
	case c.Name == BuiltinCatalog && (len(c.Keys) > 0 || c.URL != ""):
		_ = p.add("name", "%s is the built-in catalog, which has no url or keys", BuiltinCatalog).Do("choose another name")
	case c.Name != BuiltinCatalog && len(c.Keys) == 0:
		_ = p.add("keys", "needs the publisher's public key").Allow(allowed)
	case len(c.Keys) > CatalogKeysMax:
		_ = p.add("keys", "has %d entries", len(c.Keys)).Allow("at most %d", CatalogKeysMax)
		return
	}
	for i, key := range c.Keys {
		raw, err := base64.StdEncoding.DecodeString(key)
		if err != nil || len(raw) != minisignKeyBytes || string(raw[:2]) != "Ed" {
			_ = p.add("keys", "entry %d is not a minisign public key", i+1).Allow(allowed)
		}
	}
}

func checkAppList(p *problems, field string, list []string) {
	checkDistinct(p, field, list, CatalogEntriesMax, func(entry string) {
		name, version, versioned := strings.Cut(entry, "@")
		if CheckName(field, name) != nil || versioned && CheckAppVersion(field, version) != nil {
			_ = p.add(field, "has the entry %q", CleanText(entry, NameLengthMax)).Allow("APP@VERSION or APP, e.g. wiki@1.4.0")
		}
	})
}

// CatalogIndex is the file that a publisher signs.
type CatalogIndex struct {
	Format    int                 `json:"format"`
	Name      string              `json:"name"`
	Serial    uint64              `json:"serial"` // higher in each new index
	Expires   time.Time           `json:"expires"`
	Apps      []CatalogApp        `json:"apps"`
	Withdrawn []CatalogWithdrawal `json:"withdrawn,omitzero"`
}

// CatalogApp is one version of an app.
type CatalogApp struct {
	Name        string   `json:"name"`
	Version     string   `json:"version"`
	Description string   `json:"description,omitzero"`
	HCL         string   `json:"hcl"`
	Images      []string `json:"images,omitzero"` // checksums of the images that it declares, as sha256:HEX or sha512:HEX
}

// Ref is APP@VERSION.
func (a *CatalogApp) Ref() string { return a.Name + "@" + a.Version }

// Digest identifies the content, which must never change under a version.
func (a *CatalogApp) Digest() string {
	sum := sha256.Sum256([]byte(strings.Join(a.Images, " ") + "\n" + a.HCL))
	return hex.EncodeToString(sum[:])
}

// CatalogWithdrawal is a version that must no longer be installed.
type CatalogWithdrawal struct {
	Name    string `json:"name"`
	Version string `json:"version"`
	Reason  string `json:"reason,omitzero"`
}

// Validate checks the form of the index.
func (x *CatalogIndex) Validate() error {
	var p problems
	if x.Format != CatalogFormat {
		return Invalid("format", "is %d", x.Format).Allow("%d, as debvisor catalog build writes it", CatalogFormat)
	}
	p.addErr(CheckName("name", x.Name))
	if x.Serial == 0 || x.Expires.IsZero() {
		_ = p.add("serial", "an index needs a serial and an expiry")
	}
	var offered, withdrawn []string
	for i, app := range x.Apps {
		at := fmt.Sprintf("apps[%d].", i)
		offered = append(offered, app.Ref())
		checkText(&p, at+"description", app.Description, TextLengthMax)
		if len(app.HCL) == 0 || len(app.HCL) > AppSourceBytesMax {
			_ = p.add(at+"hcl", "has %d bytes", len(app.HCL)).Allow("1 to %d", AppSourceBytesMax)
		}
		checkDistinct(&p, at+"images", app.Images, AppObjectsMax, func(sum string) {
			if d, ok := ParseDigest(sum); !ok || d.String() != sum {
				_ = p.add(at+"images", "has an invalid checksum").Allow("sha256:HEX or sha512:HEX")
			}
		})
	}
	for _, w := range x.Withdrawn {
		withdrawn = append(withdrawn, w.Name+"@"+w.Version)
		checkText(&p, "withdrawn.reason", w.Reason, TextLengthMax)
	}
	checkAppList(&p, "apps", offered)
	checkAppList(&p, "withdrawn", withdrawn)
	return p.err()
}

// CatalogContent is the verified index of the catalog with the same name.
type CatalogContent struct {
	Meta
	Index  CatalogIndex      `json:"index"`
	SHA256 string            `json:"sha256"` // of the signed file
	Key    string            `json:"key"`    // the public key that signed it
	Known  map[string]string `json:"known"`  // digests of all versions that it has ever offered, by APP@VERSION
	// reasons by APP@VERSION; a withdrawal lasts until an index offers the version again
	Withdrawn map[string]string `json:"withdrawn,omitzero"`
}

// Validate implements Object.
func (c *CatalogContent) Validate() error { return c.Index.Validate() }

// CatalogFailure says why the last update of the catalog with the same name failed.
type CatalogFailure struct {
	Meta
	Error string `json:"error"`
}

// Validate implements Object.
func (f *CatalogFailure) Validate() error {
	var p problems
	f.check(&p, false)
	return p.err()
}

// CatalogImport is a signed index.
type CatalogImport struct {
	Index     []byte `json:"index"`     // the exact bytes of the file, in base64
	Signature string `json:"signature"` // the content of its .minisig file
}

// CatalogStatus describes a catalog and its index.
type CatalogStatus struct {
	Name      string    `json:"name"`
	Builtin   bool      `json:"builtin,omitzero"`
	URL       string    `json:"url,omitzero"`
	Serial    uint64    `json:"serial,omitzero"`
	Expires   time.Time `json:"expires,omitzero"`
	UpdatedAt time.Time `json:"updated_at,omitzero"` // when the index last changed
	Apps      int       `json:"apps"`
	Unusable  string    `json:"unusable,omitzero"` // why nothing can be installed from it
	Error     string    `json:"error,omitzero"`    // why the last update failed
}

// ImageSource records that a node made the stored file of an image from a source with this checksum. Its name is the image's ID.
type ImageSource struct {
	Meta
	SHA256   string `json:"sha256"`
	Checksum string `json:"checksum"`
}

// Validate implements Object.
func (s *ImageSource) Validate() error {
	var p problems
	s.check(&p, false)
	return p.err()
}
