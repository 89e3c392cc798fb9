package scsi

import (
	"testing"
)

func TestAUnitAttentionIsFoundInBothSenseFormats(t *testing.T) {
	t.Parallel()
	for _, sense := range [][]byte{{0x70, 0, 0x06}, {0xf0, 0, 0x26}, {0x72, 0x06, 0x2a}, {0x73, 0x06, 0x29}} {
		if got := senseKey(sense); got != senseAttention {
			t.Errorf("% x: got the key %#x", sense, got)
		}
	}
}
