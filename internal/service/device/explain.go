package device

import (
	"fmt"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func presentDevicePool(s *service.Story, key string) string {
	reserved, free := fsm.DevicePoolUse(s.View, fsm.DevicePools.Get(s.View, key))
	return fmt.Sprintf("device pool %s has %d reserved and %d free devices", key, reserved, free)
}
