//go:build e2e

package health_test

import (
	"testing"
	"time"
)

func TestACalmWeekInShortStepsRaisesNoAlert(t *testing.T) {
	t.Parallel()
	passCalmWeek(t, 7*time.Minute)
}
