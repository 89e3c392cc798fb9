package libvirt

import (
	"slices"
	"testing"

	"github.com/debvisor/debvisor/plugins"
)

func TestOnlyFreedRangesAreKnownHoles(t *testing.T) {
	span := func(from, to int64) plugins.Range { return plugins.Range{Offset: from, Length: to - from} }
	got := withoutFreed(span(100, 200), []plugins.Range{span(100, 140), span(150, 160)}, []plugins.Range{span(110, 120), span(130, 140)})
	if want := []plugins.Range{span(110, 120), span(130, 150), span(160, 200)}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
