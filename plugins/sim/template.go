package sim

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.Templates = (*Storage)(nil)

// MakeImage implements plugins.Templates.
func (s *Storage) MakeImage(ctx context.Context, pool plugins.PoolSpec, of plugins.VolumeAt, imageID string, progress func(int)) (plugins.MadeImage, error) {
	var none plugins.MadeImage
	if err := errors.Join(plugins.CheckID(of.ID), plugins.CheckID(imageID)); err != nil {
		return none, err
	}
	root, err := openPool(ctx, pool)
	if err != nil {
		return none, err
	}
	defer func() { _ = root.Close() }()
	defer s.makes.lock(pool.Path, imageID)()
	found, err := findImage(root, pool, imageID)
	if api.CodeOf(err) == api.CodeNotFound {
		volume, err := volumeAt(root, pool, of)
		if err != nil {
			return none, err
		}
		image, err := imageOf(volume, of.Moment)
		if err != nil {
			return none, err
		}
		progress(50)
		temp := filepath.Join(imagesDir, tempPrefix+uuid.NewString())
		if err := writeSynced(root, temp, image); err != nil {
			return none, fmt.Errorf("create image %s: %w", imageID, err)
		}
		if err := root.Rename(temp, filepath.Join(imagesDir, imageID+"."+api.FormatQCOW2)); err != nil {
			return none, fmt.Errorf("create image %s: %w", imageID, err)
		}
		if err := syncDir(root, imagesDir); err != nil {
			return none, err
		}
		found, err = findImage(root, pool, imageID)
		if err != nil {
			return none, err
		}
	} else if err != nil {
		return none, err
	}
	content, err := root.ReadFile(filepath.Join(imagesDir, filepath.Base(found.Source.Path)))
	sum := sha256.Sum256(content)
	return plugins.MadeImage{Stored: found, SHA256: hex.EncodeToString(sum[:])}, err
}

func imageOf(volume plugins.Stored, moment string) ([]byte, error) {
	held, file, err := contentAt(volume.Source.Path, moment)
	if err != nil {
		return nil, err
	}
	disk, err := openBytes(file, held.Data)
	if err != nil {
		return nil, err
	}
	defer disk.close()
	return encodeQCOW2(&diskView{size: volume.SizeBytes, now: disk})
}

func volumeAt(root *os.Root, pool plugins.PoolSpec, of plugins.VolumeAt) (plugins.Stored, error) {
	if of.In != nil {
		return *of.In, nil
	}
	return findVolume(root, pool, of.ID)
}

// emptyQCOW2 is an image of that virtual size without data (docs/interop/
// qcow2.txt of QEMU): a header, a refcount table and block, and an L1 table.
func emptyQCOW2(virtualBytes int64) []byte {
	const cluster = 1 << 16
	entries := (virtualBytes + cluster*cluster/8 - 1) / (cluster * cluster / 8)
	clusters := 3 + (entries*8+cluster-1)/cluster
	image := make([]byte, clusters*cluster)
	copy(image, "QFI\xfb")
	be32 := func(at int, v uint32) { binary.BigEndian.PutUint32(image[at:], v) }
	be64 := func(at int, v uint64) { binary.BigEndian.PutUint64(image[at:], v) }
	be32(4, 3)   // version
	be32(20, 16) // cluster bits
	be64(24, uint64(virtualBytes))
	be32(36, uint32(entries))
	be64(40, 3*cluster) // L1 table
	be64(48, 1*cluster) // refcount table
	be32(56, 1)
	be32(96, 4) // 16-bit refcounts
	be32(100, 104)
	be64(1*cluster, 2*cluster)
	for i := range clusters {
		binary.BigEndian.PutUint16(image[2*cluster+2*i:], 1)
	}
	return image
}
