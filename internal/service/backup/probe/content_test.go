package probe

import (
	"testing"
	"time"
)

func TestOnlyALossOrAReturnStartsACheck(t *testing.T) {
	var last sample
	collected := time.Unix(1, 0)
	for _, step := range []struct {
		name   string
		sample sample
		want   bool
	}{
		{"the first look", sample{packs: []string{"a", "b"}}, false},
		{"a new pack hides a loss", sample{packs: []string{"c"}}, true},
		{"new marks", sample{packs: []string{"c"}, damaged: 1}, true},
		{"a new backup", sample{packs: []string{"c", "d"}, damaged: 1}, false},
		{"the packs return", sample{packs: []string{"a", "b", "c", "d"}, damaged: 1}, true},
		{"the manifest returns", sample{packs: []string{"a", "b", "c", "d"}, damaged: 1, listed: 1}, true},
		{"garbage collection", sample{packs: []string{"e", "f"}, collectedAt: collected}, false},
		{"a narrower sample", sample{packs: []string{"e"}, packPrefix: "e", collectedAt: collected}, false},
		{"a manifest is gone", sample{packs: []string{"e"}, suspect: 7, collectedAt: collected}, true},
	} {
		if got := step.sample.follow(last); got != step.want {
			t.Errorf("%s: got %t", step.name, got)
		}
		last = step.sample
	}
}
