package cluster

import "github.com/debvisor/debvisor/internal/lib/diskreserve"

// ReserveOn keeps the reserve on a simulated disk.
func (c *Config) ReserveOn(disk diskreserve.Disk) { c.reserveDisk = disk }

// CheckSpace measures the disk now.
func (s *Server) CheckSpace() error { return s.dir.reserve.Check() }
