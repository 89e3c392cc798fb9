package rbd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

const (
	// A record is an object beside the images. Changing an image's own metadata would need the lock that its guest holds.
	recordPrefix     = "debvisor-record."
	parallelReadsMax = 4
)

// ReadRecords returns what WriteRecord has stored for these volumes, and nil for the others.
func (s *Storage) ReadRecords(ctx context.Context, spec plugins.PoolSpec, ids []string) (map[string][]byte, error) {
	p, err := s.open(ctx, spec)
	if err != nil {
		return nil, err
	}
	records := map[string][]byte{}
	var mu sync.Mutex // guards records
	var group errgroup.Group
	group.SetLimit(parallelReadsMax)
	for _, id := range ids {
		group.Go(func() error {
			record, err := p.rados(ctx, "get", id, "-")
			mu.Lock()
			defer mu.Unlock()
			records[id] = record
			return err
		})
	}
	return records, group.Wait()
}

// WriteRecord replaces the cluster's description of a volume, of at most 1 MiB, in one step; nil deletes it.
func (s *Storage) WriteRecord(ctx context.Context, spec plugins.PoolSpec, id string, record []byte) error {
	if err := plugins.CheckID(id); err != nil {
		return err
	}
	p, err := s.open(ctx, spec)
	if err != nil {
		return err
	}
	if record == nil {
		_, err := p.rados(ctx, "rm", id)
		return err
	}
	if _, err := p.find(ctx, api.KindVolume, id); err != nil {
		return err
	}
	file := filepath.Join(s.config.Dir, recordPrefix+spec.Name+"."+id)
	if err := os.WriteFile(file, record, 0o600); err != nil {
		return err
	}
	_, err = p.rados(ctx, "put", id, file)
	return errors.Join(err, os.Remove(file))
}

// rados runs a command on the record of a volume. A missing record is no error. Unlike rbd, it exits with 1 for every failure.
func (p *pool) rados(ctx context.Context, command, id string, rest ...string) ([]byte, error) {
	args := append(p.accessArgs(), "--pool", p.RBD.CephPool)
	if p.RBD.Namespace != "" {
		args = append(args, "--namespace", p.RBD.Namespace)
	}
	args = append(args, command, recordPrefix+id)
	out, err := plugins.RunProgram(ctx, askTimeout, nil, "rados", append(args, rest...)...)
	if command != "put" && strings.Contains(plugins.Complaint(err), id+": (2) ") { // foreign text: rados
		return nil, nil
	}
	return out, err
}
