package lab

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"path/filepath"
)

//go:embed stock-nfs-root.sh
var nfsRoot string

// FetchNFSHost builds the parts of a Host with Debian13, or finds them in the cache. It returns the path of a raw ext4 image with
// Debian 13's NFS client and server programs. All callers share that image, so they must not write to it.
func FetchNFSHost(ctx context.Context) (image string, err error) {
	root, err := debian13Root(ctx)
	return filepath.Join(root, "nfs.raw"), err
}

func debian13Root(ctx context.Context) (string, error) {
	sum := sha256.Sum256([]byte(nfsRoot))
	return unpackedOnce(ctx, fmt.Sprintf("nfs-%x", sum[:6]), func(ctx context.Context, work string) (string, error) {
		out := filepath.Join(work, "root")
		return out, run(ctx, work, "bash", "-c", nfsRoot, "stock-nfs-root", out)
	})
}

func (h Host) base(ctx context.Context) (base, error) {
	if !h.Debian13 {
		return debianBase(ctx)
	}
	root, err := debian13Root(ctx)
	if err != nil {
		return base{}, fmt.Errorf("fetch Debian 13's kernel: %w", err)
	}
	return findBase(filepath.Join(root, "kernel"))
}
