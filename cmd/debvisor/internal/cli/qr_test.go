package cli

import (
	"strings"
	"testing"

	"github.com/boombuler/barcode/qr"
)

func TestAQRCodeIsDrawnWholeOrNotAtAll(t *testing.T) {
	t.Parallel()
	const text = "otpauth://totp/debvisor:ada"
	drawn, err := qrText(text)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.ReplaceAll(drawn, qrInk, ""), "\n")
	code, _ := qr.Encode(text, qr.L, qr.Auto)
	darkHalves := []string{"\u2580\u2588", "\u2584\u2588"} // upper, lower
	for y := range code.Bounds().Dy() {
		row := []rune(lines[(y+qrQuiet)/2])
		for x := range code.Bounds().Dx() {
			red, _, _, _ := code.At(x, y).RGBA()
			if strings.ContainsRune(darkHalves[(y+qrQuiet)%2], row[x+qrQuiet]) != (red == 0) {
				t.Fatalf("the module at %d,%d has the wrong color", x, y)
			}
		}
	}
	for _, length := range []int{600, 5000} { // too wide for a terminal, and too long for any QR code
		if _, err := qrText(strings.Repeat("x", length)); err == nil {
			t.Errorf("a text of %d bytes was drawn", length)
		}
	}
}
