package app

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/app/lib/appcatalog"
)

// downloadTimeout covers an index and its signature.
const downloadTimeout = 8 * time.Second

// Downloader is the daemon's client for the addresses of catalogs.
type Downloader interface {
	// DownloadCatalogFile returns at most limit+1 bytes.
	DownloadCatalogFile(ctx context.Context, address *url.URL, limit int64) ([]byte, error)
}

// catalogsOf lists the stored catalogs and the built-in one.
func catalogsOf(view *fsm.View) []*api.AppCatalog {
	all := slices.Collect(fsm.Catalogs.All(view))
	if fsm.Catalogs.Get(view, api.BuiltinCatalog) == nil {
		all = append(all, fsm.CatalogNamed(view, api.BuiltinCatalog))
	}
	return all
}

// appsOf lists every version in a catalog.
func appsOf(view *fsm.View, catalog string) []api.CatalogApp {
	if catalog == api.BuiltinCatalog {
		return appcatalog.Builtin()
	}
	if content := fsm.CatalogContents.Get(view, catalog); content != nil {
		return content.Index.Apps
	}
	return nil
}

func appNames(view *fsm.View, catalog string) (names []string) {
	for _, app := range appsOf(view, catalog) {
		names = append(names, app.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func catalogStatus(view *fsm.View, catalog *api.AppCatalog, now time.Time) api.CatalogStatus {
	status := api.CatalogStatus{Name: catalog.Name, Builtin: catalog.Name == api.BuiltinCatalog, URL: catalog.URL,
		Apps: len(appNames(view, catalog.Name)), Unusable: fsm.CatalogUnusable(view, catalog, now)}
	if content := fsm.CatalogContents.Get(view, catalog.Name); content != nil {
		status.Serial = content.Index.Serial
		status.Expires = content.Index.Expires
		status.UpdatedAt = content.ModifiedAt
	}
	if failure := fsm.CatalogFailures.Get(view, catalog.Name); failure != nil {
		status.Error = failure.Error
	}
	return status
}

func listCatalogs(r service.Request, _ *struct{}) error {
	view := r.ReadAvailable()
	items := []api.CatalogStatus{}
	for _, catalog := range catalogsOf(view) {
		if r.Decide(authz.Read, api.KindCatalog, &catalog.Meta).Allowed {
			items = append(items, catalogStatus(view, catalog, r.Now()))
		}
	}
	return r.Answer(items)
}

func signedCatalog(r service.Request, name string) (*api.AppCatalog, error) {
	view, err := r.Read()
	if err != nil {
		return nil, err
	}
	if name == api.BuiltinCatalog {
		return nil, api.Errorf(api.CodeConflict, "is built in, and is updated with debvisor itself").On(api.KindCatalog, name)
	}
	catalog := fsm.Catalogs.Get(view, name)
	if catalog == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindCatalog, name).
			Do("trust its publisher first[[: %s]]", cmdline.New("catalog create %s --keys PUBLIC_KEY", name))
	}
	return catalog, nil
}

func verify(catalog *api.AppCatalog, signed api.CatalogImport) (*fsm.VerifiedIndex, error) {
	index, key, err := appcatalog.Verify(signed, catalog.Keys)
	if err != nil {
		return nil, api.AsError(err).OnMissing(api.KindCatalog, catalog.Name)
	}
	sum := sha256.Sum256(signed.Index)
	return &fsm.VerifiedIndex{Name: catalog.Name, Index: *index, SHA256: hex.EncodeToString(sum[:]), Key: key}, nil
}

// Download returns the index at a catalog's URL, if the catalog can store it.
func Download(ctx context.Context, from Downloader, view *fsm.View, catalog *api.AppCatalog, now time.Time) (*fsm.VerifiedIndex, error) {
	ctx, cancel := context.WithTimeout(ctx, downloadTimeout)
	defer cancel()
	address, err := url.Parse(catalog.URL)
	if err != nil {
		return nil, err
	}
	index, err := from.DownloadCatalogFile(ctx, address, api.CatalogIndexBytesMax)
	if err != nil {
		return nil, err
	}
	address.RawPath = address.EscapedPath() + appcatalog.SignatureSuffix
	address.Path += appcatalog.SignatureSuffix
	signature, err := from.DownloadCatalogFile(ctx, address, api.CatalogSignatureBytesMax)
	if err != nil {
		return nil, err
	}
	verified, err := verify(catalog, api.CatalogImport{Index: index, Signature: string(signature)})
	if err != nil {
		return nil, err
	}
	if refusal := fsm.CheckCatalogIndex(view, verified, now); refusal != nil {
		return nil, refusal
	}
	return verified, nil
}

// FailureOf describes a failed download.
func FailureOf(catalog *api.AppCatalog, cause error) fsm.CatalogOutcome {
	refusal := *api.AsError(cause)
	return fsm.CatalogOutcome{Name: catalog.Name, URL: catalog.URL, Error: api.CleanText(refusal.On("", "").Error(), api.TextLengthMax)}
}

func importCatalog(r service.Request, in *catalogInput) error {
	catalog, err := signedCatalog(r, in.Name)
	if err != nil {
		return err
	}
	var signed api.CatalogImport
	if err := r.Decode(&signed); err != nil {
		return err
	}
	verified, err := verify(catalog, signed)
	if err != nil {
		return err
	}
	return store(r, in, catalog, verified)
}

func updateCatalog(r service.Request, in *catalogInput) error {
	catalog, err := signedCatalog(r, in.Name)
	if err != nil {
		return err
	}
	from, ok := service.Backend[Downloader](r)
	if catalog.URL == "" || !ok {
		return api.Errorf(api.CodeConflict, "has no url to download from").On(api.KindCatalog, in.Name).
			Do("import its index[[: %s]]", cmdline.New("catalog import %s index.json", in.Name))
	}
	verified, err := Download(r.Context(), from, r.ReadAvailable(), catalog, r.Now())
	if err == nil {
		return store(r, in, catalog, verified)
	}
	if !in.Plan {
		_, _ = r.Commit(fsm.ReportCatalog.Entry(FailureOf(catalog, err))) // the leader's next update records it too
	}
	return api.AsError(err).OnMissing(api.KindCatalog, in.Name)
}

func store(r service.Request, in *catalogInput, catalog *api.AppCatalog, verified *fsm.VerifiedIndex) error {
	return r.Change(in.WriteOptions, fsm.StoreCatalogIndex.Entry(*verified), func(fsm.Outcome) error {
		return r.Answer(catalogStatus(r.ReadAvailable(), catalog, r.Now()))
	})
}
