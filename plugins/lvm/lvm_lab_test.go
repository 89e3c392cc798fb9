//go:build lab && !race

package lvm_test

import (
	"testing"

	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

// TestThinPoolsKeepTheContracts runs on Debian's kernel, in a machine of its
// own, and there against the real device-mapper.
func TestThinPoolsKeepTheContracts(t *testing.T) {
	t.Parallel()
	if !lab.OnHost() {
		host().Retest(t, "^TestThinPoolsKeepTheContracts$")
		return
	}
	must(t, "pvcreate", "-qq", "/dev/vda")
	must(t, "vgcreate", "-qq", group, "/dev/vda")
	for name, run := range map[string]func(*testing.T){
		"Storage": func(t *testing.T) {
			plugintest.Storage(t, kind(), func(t testing.TB) plugins.Storage { return open(t) })
		},
		"Volumes": func(t *testing.T) {
			plugintest.Volumes(t, kind(), func(t testing.TB) plugintest.VolumeStore { return open(t) }, write, read)
		},
		"Moments": func(t *testing.T) {
			plugintest.Moments(t, kind(), func(t testing.TB) plugintest.MomentStore { return open(t) }, write, read)
		},
		"Transfers":                      transfers,
		"APutBackThatDiedIsFinished":     torn,
		"AVolumeIsTaggedWithItsImage":    tagged,
		"WhatWasLeftHalfMadeIsTakenAway": leftHalfMade,
		"ImagesAreMadeOfVolumes": func(t *testing.T) {
			files, err := dir.Open(dir.Config{})
			if err != nil {
				t.Fatal(err)
			}
			plugintest.TemplateOf(t, kind(), files, open(t), write, read)
		},
		"SizesAreWholeExtents":             extents,
		"WhatIsNotActiveIsMadeSo":          inactive,
		"WhatOthersMadeStays":              foreign,
		"AFullPoolIsSaid":                  full,
		"APoolThatDoesNotZeroGetsNoVolume": unzeroed,
		"WhatIsMissingIsSaid":              absent,
		"FilesBecomeVolumesAndBack":        between,
	} {
		t.Run(name, func(t *testing.T) { t.Parallel(); run(t) })
	}
}

func TestALargeVolumeCostsOnlyItsData(t *testing.T) {
	t.Parallel()
	if !lab.OnHost() {
		host().Retest(t, "^TestALargeVolumeCostsOnlyItsData$")
		return
	}
	must(t, "pvcreate", "-qq", "/dev/vda")
	must(t, "vgcreate", "-qq", group, "/dev/vda")
	files, err := dir.Open(dir.Config{})
	if err != nil {
		t.Fatal(err)
	}
	roomy := kind()
	roomy.New = func(t testing.TB) plugins.PoolSpec { // a transfer asks for space in steps of 256 MiB
		pool := thinPool(t)
		must(t, "lvextend", "-qq", "--size", "+256M", group+"/"+pool.LVM.ThinPool)
		return pool
	}
	plugintest.LargeVolume(t, plugintest.LargeVolumeRig{Kind: roomy, Store: open(t), Files: files})
}
