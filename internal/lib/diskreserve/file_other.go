//go:build !linux

package diskreserve

import "errors"

// File holds no reserve on this system.
type File string

// Usage implements Disk.
func (File) Usage() (Usage, error) { return Usage{}, nil }

// Resize implements Disk.
func (File) Resize(int64) error { return errors.ErrUnsupported }
