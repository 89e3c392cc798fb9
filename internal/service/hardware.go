package service

import (
	"time"

	"github.com/debvisor/debvisor/api"
)

// HardwareReport is a node's last check of its disks, arrays and bonds. It names no VMs.
type HardwareReport struct {
	Age        time.Duration           `json:"age_ns,omitzero"`
	Components []api.HardwareComponent `json:"components,omitzero"`
}
