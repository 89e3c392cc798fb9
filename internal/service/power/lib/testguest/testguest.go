// Package testguest is a guest of one boot sector. On request, it writes a pattern to its disk, and prints a checksum of what it
// reads back. It remembers the last pattern in its memory only, so its answer also shows whether it has been restarted.
package testguest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"regexp"
)

const (
	// Ready is printed on the serial console after the boot. The simulator prints it too.
	Ready = "GUEST-READY"
	// DataBytes is the size of the pattern, which follows the image on the disk.
	DataBytes = 4 << 20

	imageBytes  = 1 << 20
	readyOffset = 0x180
	multiplier  = 1664525
	verify      = '?' // the other commands are the patterns, a to z
	noPattern   = '-'
	ioError     = '!'
	patterns    = 26
)

var answerLine = regexp.MustCompile(`=(.)([A-P]{8})`)

// Image returns the raw boot disk.
func Image() []byte {
	disk := make([]byte, imageBytes)
	copy(disk, bootCode)
	copy(disk[readyOffset:], Ready+"\r\n")
	copy(disk[510:], []byte{0x55, 0xaa})
	return disk
}

// State is what a guest should have in its memory and on its disk. The zero value is a new guest.
type State struct {
	writes int
	memory byte
	disk   byte
}

// Restarted is the state of a guest that has booted from a copy of the disk.
func (s State) Restarted() State {
	s.memory = noPattern
	return s
}

// Write makes the guest write the next pattern and read it back.
func (s *State) Write(console io.ReadWriter) error {
	s.disk = byte('a' + s.writes%patterns)
	s.memory = s.disk
	s.writes++
	return s.ask(console, s.disk)
}

// Verify makes the guest read the last pattern.
func (s *State) Verify(console io.ReadWriter) error { return s.ask(console, verify) }

func (s *State) ask(console io.ReadWriter, command byte) error {
	if _, err := console.Write([]byte{command}); err != nil {
		return fmt.Errorf("write to the guest's console: %w", err)
	}
	lines := bufio.NewScanner(console)
	for lines.Scan() {
		switch answer := answerLine.FindStringSubmatch(lines.Text()); {
		case answer == nil:
		case answer[1][0] == ioError:
			return errors.New("the guest got an I/O error from its disk")
		case answer[2] != checksum(s.disk):
			return errors.New("the data on the disk differs from the data that the guest wrote")
		case answer[1][0] != s.memory:
			return errors.New("the guest has lost its memory, as in a restart")
		default:
			return nil
		}
	}
	return errors.New("the guest did not answer on its serial console; its disk may hang or be full")
}

// checksum has one of the letters A to P for each four bits.
func checksum(pattern byte) string {
	var sum uint32
	word := uint32(pattern)
	for range DataBytes / 4 {
		word = word*multiplier + 1
		sum = bits.RotateLeft32(sum, 5) + word
	}
	text := make([]byte, 8)
	for i := range text {
		sum = bits.RotateLeft32(sum, 4)
		text[i] = 'A' + byte(sum&15)
	}
	return string(text)
}
