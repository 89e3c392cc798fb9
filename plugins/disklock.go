package plugins

import "errors"

// ErrDiskLocked is wrapped by the error of a start that failed only because another program or host holds one of the guest's disks.
var ErrDiskLocked = errors.New("a disk is locked")
