package dir

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// ImportImage implements plugins.Storage.
func (s *Storage) ImportImage(ctx context.Context, spec plugins.PoolSpec, image plugins.ImageSpec, r io.Reader) (plugins.Stored, error) {
	var none plugins.Stored
	if err := image.Check(1); err != nil {
		return none, err
	}
	p, err := s.openPool(ctx, spec)
	if err != nil {
		return none, err
	}
	defer p.close()
	release, err := s.makes.Take(ctx, p.Path, image.ID)
	if err != nil {
		return none, err
	}
	defer release()
	if found, err := p.find(api.KindImage, image.ID); err == nil || api.CodeOf(err) != api.CodeNotFound {
		return found, err
	}
	if err := p.checkSpace(image.SizeBytes); err != nil {
		return none, err
	}
	err = p.store(api.KindImage, image.ID, image.Format, "store image "+image.ID, func(temp string) error {
		return s.receive(ctx, p, temp, image, r)
	})
	if err != nil {
		return none, err
	}
	s.logger.Info("image stored", "id", image.ID, "pool", p.Name, "size_bytes", image.SizeBytes)
	return p.find(api.KindImage, image.ID)
}

// receive writes the temporary file of an image and judges it.
func (s *Storage) receive(ctx context.Context, p *pool, name string, image plugins.ImageSpec, r io.Reader) error {
	f, err := p.root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_RDWR, p.modeOf(api.KindImage))
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	_, err = s.img.ReceiveImage(ctx, f, image, r)
	return err
}

// copyWhile copies until the end, an error or the end of the context.
func copyWhile(ctx context.Context, w io.Writer, r io.Reader) (int64, error) {
	var total int64
	for {
		if err := ctx.Err(); err != nil {
			return total, err
		}
		n, err := io.CopyN(w, r, copyPiece)
		total += n
		if errors.Is(err, io.EOF) {
			return total, nil
		}
		if err != nil {
			return total, err
		}
	}
}

// OpenImage implements plugins.Storage.
func (s *Storage) OpenImage(ctx context.Context, spec plugins.PoolSpec, id string) (io.ReadCloser, error) {
	p, err := s.openPool(ctx, spec)
	if err != nil {
		return nil, err
	}
	defer p.close()
	image, err := p.find(api.KindImage, id)
	if err != nil {
		return nil, err
	}
	f, err := p.root.Open(filepath.Join(imagesDir, filepath.Base(image.Source.Path)))
	if err != nil {
		return nil, fmt.Errorf("open image %s: %w", id, err)
	}
	return f, nil
}

// DeleteImage implements plugins.Storage.
func (s *Storage) DeleteImage(ctx context.Context, spec plugins.PoolSpec, id string) error {
	if err := plugins.CheckID(id); err != nil {
		return err
	}
	p, err := s.openPool(ctx, spec)
	if err != nil {
		return err
	}
	defer p.close()
	release, err := s.makes.Take(ctx, p.Path, id)
	if err != nil {
		return err
	}
	defer release()
	unlock, err := p.lock(ctx, syscall.LOCK_EX)
	if err != nil {
		return err
	}
	defer unlock()
	used, _, err := p.backings() // the cluster keeps an image that a volume names, damaged or not
	if err != nil {
		return err
	}
	for backing, file := range used {
		if strings.HasPrefix(backing, filepath.Join(imagesDir, id)+".") {
			volume, _, _ := strings.Cut(file, ".")
			return api.Errorf(api.CodeConflict, "volume %s is a linked clone of it", volume).On(api.KindImage, id).Do("delete that volume first")
		}
	}
	return p.remove(api.KindImage, id)
}

// head is what a pool has to know of a qcow2 file of its own.
type head struct {
	sizeBytes int64
	backing   string
	snapshots uint32
	l1Entries uint32
	l1Offset  int64

	refcountOffset, refcountBytes int64 // of the table that leads to the counts of references
}

// under is the file below the one of that name, named as that is; empty: none.
func (h *head) under(name string) string {
	if h.backing == "" {
		return ""
	}
	return filepath.Join(filepath.Dir(name), h.backing)
}

var errNotQCOW2 = errors.New("not a qcow2 file")

// isDamage reports whether an error of readHead tells what the file holds, and not
// that it could not be read.
func isDamage(err error) bool { return errors.Is(err, errNotQCOW2) || errors.Is(err, io.EOF) }

// readHead reads the header of a file that is in the pool already. One that is
// not qcow2 is an error; what a pool took in was judged before.
func readHead(r io.ReaderAt) (head, error) {
	const nameMax = 1023 // longest name of a backing file in qcow2
	fixed := make([]byte, 64)
	if _, err := r.ReadAt(fixed, 0); err != nil {
		return head{}, fmt.Errorf("read qcow2 header: %w", err)
	}
	if string(fixed[:4]) != "QFI\xfb" {
		return head{}, errNotQCOW2
	}
	h := head{sizeBytes: int64(binary.BigEndian.Uint64(fixed[24:])), snapshots: binary.BigEndian.Uint32(fixed[60:]),
		l1Entries: binary.BigEndian.Uint32(fixed[36:]), l1Offset: int64(binary.BigEndian.Uint64(fixed[40:]))}
	h.refcountOffset = int64(binary.BigEndian.Uint64(fixed[48:]))
	h.refcountBytes = int64(binary.BigEndian.Uint32(fixed[56:])) << binary.BigEndian.Uint32(fixed[20:])
	if at, n := binary.BigEndian.Uint64(fixed[8:]), binary.BigEndian.Uint32(fixed[16:]); at > 0 && n <= nameMax {
		name := make([]byte, n)
		if _, err := r.ReadAt(name, int64(at)); err != nil {
			return head{}, fmt.Errorf("read qcow2 header: %w", err)
		}
		h.backing = string(name)
	}
	return h, nil
}
