package vnc

import (
	"strings"
	"unicode/utf8"
)

// Escape is the key that leaves a console or a display.
const Escape = 0x1d // Ctrl-]

// Keys as X names them (keysymdef.h), which RFB goes by.
const (
	keyShift   = 0xffe1
	keyControl = 0xffe3
	keyAlt     = 0xffe9
	keyEscape  = 0xff1b
	keyReturn  = 0xff0d
	keyTab     = 0xff09
	keyBack    = 0xff08
	keyF1      = 0xffbe
	keyUnicode = 0x01000000 // plus the character, beyond Latin-1
)

// keystroke is a key that is pressed while others are held.
type keystroke struct {
	with []uint32
	key  uint32
}

// shifted lists the characters that need Shift on the keyboard that QEMU
// imagines, one of the United States.
const shifted = `~!@#$%^&*()_+{}|:"<>?`

// escapeSequences is what terminals send for keys without a character, after
// ESC (ECMA-48, and xterm's ctlseqs).
func escapeSequences() map[string]uint32 {
	keys := map[string]uint32{}
	for letter, key := range map[string]uint32{"A": 0xff52, "B": 0xff54, "C": 0xff53, "D": 0xff51, "H": 0xff50, "F": 0xff57} {
		keys["["+letter], keys["O"+letter] = key, key
	}
	for number, key := range map[string]uint32{"1": 0xff50, "2": 0xff63, "3": 0xffff, "4": 0xff57, "5": 0xff55, "6": 0xff56, "7": 0xff50, "8": 0xff57} {
		keys["["+number+"~"] = key
	}
	for i, letter := range []string{"P", "Q", "R", "S"} {
		keys["O"+letter] = uint32(keyF1 + i)
	}
	for i, number := range []string{"11", "12", "13", "14", "15", "17", "18", "19", "20", "21", "23", "24"} {
		keys["["+number+"~"] = uint32(keyF1 + i)
	}
	return keys
}

// escapeMax is the longest sequence that is looked for after ESC.
const escapeMax = 4

// strokes turns what a terminal sends into keys. left is true once Ctrl-] was
// among them; what follows it is dropped.
func strokes(typed []byte, sequences map[string]uint32) (out []keystroke, left bool) {
	for len(typed) > 0 {
		if typed[0] == Escape {
			return out, true
		}
		k, n := oneStroke(typed, sequences)
		if k.key != 0 {
			out = append(out, k)
		}
		typed = typed[n:]
	}
	return out, false
}

// oneStroke reads one key, and how many bytes it was; key is 0 when there is
// none.
func oneStroke(typed []byte, sequences map[string]uint32) (keystroke, int) {
	if typed[0] == 0x1b {
		for n := min(escapeMax, len(typed)-1); n > 1; n-- {
			if key := sequences[string(typed[1:1+n])]; key != 0 {
				return keystroke{key: key}, 1 + n
			}
		}
		if len(typed) == 1 || typed[1] == 0x1b || typed[1] == Escape {
			return keystroke{key: keyEscape}, 1
		}
		k, n := oneStroke(typed[1:], sequences) // Alt sends ESC first
		k.with = append([]uint32{keyAlt}, k.with...)
		return k, 1 + n
	}
	switch c := typed[0]; {
	case c == '\r' || c == '\n':
		return keystroke{key: keyReturn}, 1
	case c == '\t':
		return keystroke{key: keyTab}, 1
	case c == 0x7f || c == '\b':
		return keystroke{key: keyBack}, 1
	case c == 0:
		return keystroke{with: []uint32{keyControl}, key: ' '}, 1
	case c < ' ':
		return keystroke{with: []uint32{keyControl}, key: uint32(strings.ToLower(string(rune(c + '@')))[0])}, 1
	}
	r, n := utf8.DecodeRune(typed)
	switch {
	case r == utf8.RuneError && n == 1:
		return keystroke{}, 1
	case r >= 'A' && r <= 'Z' || strings.ContainsRune(shifted, r):
		return keystroke{with: []uint32{keyShift}, key: uint32(r)}, n
	case r > 0xff:
		return keystroke{key: keyUnicode + uint32(r)}, n
	}
	return keystroke{key: uint32(r)}, n
}
