package starttime_test

import (
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/starttime"
	"github.com/debvisor/debvisor/plugins"
)

func TestLargeGuestsGetMoreTime(t *testing.T) {
	t.Parallel()
	for want, spec := range map[time.Duration]plugins.DomainSpec{
		time.Minute:      {MemoryBytes: 512 * api.MiB},
		11 * time.Minute: {MemoryBytes: api.GiB, MemoryMaxBytes: 600 * api.GiB},
		41 * time.Minute: {MemoryBytes: 600 * api.GiB, Dedicated: plugins.Dedicated{HugePageBytes: api.GiB}},
	} {
		if got := starttime.Limit(spec); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
