package terraform

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// withFileChecksum gives an image that is declared only by a local file the checksum of that file. Once the image exists,
// the file may be missing. prior is nil for a new image.
func (r *resource) withFileChecksum(config, prior values) (values, error) {
	if r.kind.Name != api.KindImage || config.get("file").IsNull() {
		return config, nil
	}
	if !config.get("url").IsNull() {
		return nil, api.Invalid("file", "cannot be combined with url")
	}
	if !config.get("checksum").IsNull() || !config.get("sha256").IsNull() {
		return config, nil
	}
	if !config.get("file").IsKnown() {
		return config.with("checksum", cty.UnknownVal(cty.String)), nil
	}
	file, _, err := openImage(config.text("file"))
	if errors.Is(err, fs.ErrNotExist) && prior.text("checksum") != "" && prior.text("file") == config.text("file") {
		return config.with("checksum", prior.get("checksum")), nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // it was only read
	sum := sha256.New()
	if _, err := io.Copy(sum, file); err != nil {
		return nil, fmt.Errorf("file: %w", err)
	}
	return config.with("checksum", cty.StringVal(fmt.Sprintf("%s:%x", api.DigestSHA256, sum.Sum(nil)))), nil
}

func openImage(name string) (_ *os.File, sizeBytes int64, _ error) {
	info, err := os.Stat(name)
	if err != nil {
		return nil, 0, fmt.Errorf("file: %w", err)
	}
	if !info.Mode().IsRegular() || info.Size() == 0 {
		return nil, 0, api.Invalid("file", "%s is empty, or is not a regular file", name)
	}
	file, err := os.Open(name)
	return file, info.Size(), err
}

// upload sends the file of an image, unless a node has it.
func (r *request) upload(ctx context.Context, image values) error {
	tenant := image.text("tenant")
	replicas, err := withinRate(ctx, func() (*client.List[api.Replica], error) {
		return client.Resource[api.Replica](r.cluster.client, api.KindReplica).All(ctx, client.ListOptions{Tenant: tenant})
	})
	if err := unlessHidden(err); err != nil {
		return err
	}
	ready := func(c api.Replica) bool { return c.OfID == image.text("id") && c.State == api.ReplicaReady }
	if err == nil && slices.ContainsFunc(replicas.Items, ready) {
		return nil
	}
	file, size, err := openImage(image.text("file"))
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // it was only read
	_, err = withinRate(ctx, func() (*api.Image, error) {
		return r.cluster.client.UploadImage(ctx, tenant, image.text("name"), size, file, nil)
	})
	if err != nil {
		return fmt.Errorf("upload: %w", err)
	}
	return nil
}
