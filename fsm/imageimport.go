package fsm

import "github.com/debvisor/debvisor/api"

// ImageImport is the body of image.import: the file that a node made of an image's source.
type ImageImport struct {
	ID        string `json:"id"` // of the image
	Node      string `json:"node"`
	Epoch     uint64 `json:"epoch"`
	Source    string `json:"source"` // the image's SourceChecksum, as the node verified it
	Format    string `json:"format"`
	SHA256    string `json:"sha256"`
	FileBytes int64  `json:"file_bytes"`
}

// ImportImage records the stored file of an image. The first result stands, and a node stores a file only after this
// has accepted it, so all copies of an image are equal.
var ImportImage = transition("image.import", Images, importImage).forAgents().from(2)

func importImage(tx *Tx, in ImageImport) (*api.Image, *api.Error) {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return nil, err
	}
	have := first(Images.By(tx, "id_of", in.ID))
	if have == nil || have.SourceChecksum() != in.Source {
		return nil, api.Errorf(api.CodeNotFound, "was deleted during its import").On(api.KindImage, in.ID)
	}
	key := api.Key(have.Tenant, have.Name)
	switch {
	case have.SHA256 == in.SHA256 && have.Format == in.Format:
		return have, nil
	case have.Checksum != "" && have.Imported() || imageStored(tx, have.ID):
		return nil, api.Invalid("sha256", "this import gives %s, but the first gave %s", in.SHA256, have.SHA256).On(api.KindImage, key).
			Do("upload an exported copy of the image, or create the new content under a new name")
	case have.Format != "" && have.Format != in.Format:
		return nil, api.Invalid("format", "is %s, but the file is %s", have.Format, in.Format).On(api.KindImage, key)
	}
	if vm := first(VMs.By(tx, "image", key)); vm != nil && in.Format != api.FormatRaw && have.Format == "" {
		return nil, api.Invalid("format", "the file is a %s disk, but vm %s uses the image as an ISO, kernel or initrd", in.Format, vm.Name).
			On(api.KindImage, key).Do("change the VM, then import the image again").Naming(api.KindVM, keyOf(&vm.Meta))
	}
	if err := checkBorrowedFormat(tx, have, in.Format); err != nil {
		return nil, err
	}
	image := *have
	image.Checksum, image.SourceBytes = have.SourceChecksum(), have.SourceSize()
	image.Format, image.SHA256, image.SizeBytes = in.Format, in.SHA256, in.FileBytes
	if !image.Imported() {
		return nil, api.Invalid("sha256", "is missing").On(api.KindImage, key)
	}
	if err := image.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindImage, key)
	}
	recordImport(tx, &image)
	return Images.put(tx, image), checkDiskQuotas(tx, false)
}

// keepImageSource refuses an edit that names other content for an image with a checksum.
func keepImageSource(before, after *api.Image) *api.Error {
	const next = "create the new content under a new name"
	if before.Checksum != after.Checksum || before.SourceBytes != after.SourceBytes {
		return api.Invalid("checksum", "format, checksum and size of an image are fixed").Do(next)
	}
	_, literal := api.ParseDigest(before.SourceChecksum())
	if !literal && before.Imported() && after.URL != "" && before.SourceName() != after.SourceName() {
		return api.Invalid("url", "names another file of the checksum file, and the content of an image is fixed").Do(next)
	}
	return nil
}
