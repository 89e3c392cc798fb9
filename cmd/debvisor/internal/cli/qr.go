package cli

import (
	"fmt"
	"strings"

	"github.com/boombuler/barcode/qr"
)

const (
	qrQuiet = 2                  // modules of white around it; ISO/IEC 18004 asks for 4, and readers do with 2
	qrInk   = "\x1b[30;107m"     // black on white, whatever the terminal's own colours are
	qrEnd   = "\x1b[0m"          //
	qrMost  = widthDefault - 2*4 // modules: what fits a terminal of the least width
)

// qrText draws a text as a QR code for a terminal. Each character shows two
// modules, one above the other.
func qrText(text string) (string, error) {
	code, err := qr.Encode(text, qr.L, qr.Auto)
	if err != nil {
		return "", fmt.Errorf("draw the QR code: %w", err)
	}
	size := code.Bounds().Dx()
	if size > qrMost {
		return "", fmt.Errorf("draw the QR code: it has %d modules, but only %d fit in a terminal", size, qrMost)
	}
	dark := func(x, y int) bool {
		if x < 0 || y < 0 || x >= size || y >= size {
			return false
		}
		r, _, _, _ := code.At(x, y).RGBA()
		return r == 0
	}
	var out strings.Builder
	for y := -qrQuiet; y < size+qrQuiet; y += 2 {
		out.WriteString(qrInk)
		for x := -qrQuiet; x < size+qrQuiet; x++ {
			out.WriteString([]string{" ", "\u2584", "\u2580", "\u2588"}[bit(dark(x, y))<<1|bit(dark(x, y+1))])
		}
		out.WriteString(qrEnd + "\n")
	}
	return out.String(), nil
}

func bit(set bool) int {
	if set {
		return 1
	}
	return 0
}
