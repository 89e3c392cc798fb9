package node

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestANodeWaitsForSlowLoopsButNotForHungOnes(t *testing.T) {
	for took, want := range map[time.Duration]error{loopsTimeout / 2: io.EOF, time.Hour: errLoopsHang} {
		synctest.Test(t, func(t *testing.T) {
			err := awaitLoops(func() error {
				select {
				case <-time.After(took):
				case <-t.Context().Done():
				}
				return io.EOF
			})
			if !errors.Is(err, want) {
				t.Errorf("loops that take %v: got %v, want %v", took, err, want)
			}
		})
	}
}
