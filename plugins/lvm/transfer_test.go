//go:build lab && !race

package lvm_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

func transfers(t *testing.T) {
	s := open(t)
	plugintest.Transfers(t, plugintest.TransferRig{
		Kind: kind(), Store: s, Write: write, Read: read,
		Take: func(t testing.TB, at plugins.Source, name string) {
			if err := s.TakeDisk(t.Context(), plugins.DiskSpec{Source: at}, name); err != nil {
				t.Fatal(err)
			}
		},
		ReadAt: func(t testing.TB, at plugins.Source, name string) string {
			dir, volume := filepath.Split(at.Path)
			return read(t, plugins.Source{Path: dir + plugins.BlockMoment(strings.TrimPrefix(volume, "volume-"), name)})
		},
	})
}
