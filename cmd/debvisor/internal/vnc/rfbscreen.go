package vnc

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
)

// What of RFB (RFC 6143) is understood of a display after the handshake.
const (
	rfbSideMax    = 8192     // pixels of a side
	rfbPixelsMax  = 32 << 20 // of a screen
	rfbNameMax    = 4096
	rfbCutTextMax = 1 << 20
	rfbBytes      = 4 // of a pixel in the format that is asked for

	rfbRaw         = 0
	rfbDesktopSize = -223
)

// rfbScreen is the picture of a display, kept up to date by follow.
type rfbScreen struct {
	in *bufio.Reader

	writing sync.Mutex // guards display
	display io.Writer

	mu            sync.Mutex    // guards below
	width, height int           // in pixels
	pixels        []byte        // blue, green, red, nothing
	changed       chan struct{} // holds a token when the picture is another one
}

// openScreen begins with a display that has let us in, and asks for its
// picture.
func openScreen(display io.ReadWriter) (*rfbScreen, error) {
	s := &rfbScreen{display: display, in: bufio.NewReaderSize(display, 64<<10), changed: make(chan struct{}, 1)}
	if _, err := display.Write([]byte{1}); err != nil { // others may look too
		return nil, err
	}
	head, err := s.take(24)
	if err != nil {
		return nil, err
	}
	name := binary.BigEndian.Uint32(head[20:])
	if name > rfbNameMax {
		return nil, fmt.Errorf("the VNC desktop name is too long (%d bytes)", name)
	}
	if _, err := s.in.Discard(int(name)); err != nil {
		return nil, err
	}
	if err := s.resize(int(binary.BigEndian.Uint16(head)), int(binary.BigEndian.Uint16(head[2:]))); err != nil {
		return nil, err
	}
	format := []byte{0, 0, 0, 0, 32, 24, 0, 1, 0, 255, 0, 255, 0, 255, 16, 8, 0, 0, 0, 0}
	encodings := []byte{2, 0, 0, 2}
	for _, e := range []int32{rfbRaw, rfbDesktopSize} {
		encodings = binary.BigEndian.AppendUint32(encodings, uint32(e))
	}
	if _, err := display.Write(append(format, encodings...)); err != nil {
		return nil, err
	}
	return s, s.request(false)
}

func (s *rfbScreen) take(n int) ([]byte, error) {
	out := make([]byte, n)
	_, err := io.ReadFull(s.in, out)
	return out, err
}

func (s *rfbScreen) resize(width, height int) error {
	if width < 1 || height < 1 || width > rfbSideMax || height > rfbSideMax || width*height > rfbPixelsMax {
		return fmt.Errorf("unsupported screen size %d x %d", width, height)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if width != s.width || height != s.height {
		s.width, s.height, s.pixels = width, height, make([]byte, width*height*rfbBytes)
	}
	return nil
}

// request asks for the picture, or for what of it changed since.
func (s *rfbScreen) request(changes bool) error {
	out := []byte{3, 0, 0, 0, 0, 0}
	if changes {
		out[1] = 1
	}
	s.mu.Lock()
	out = binary.BigEndian.AppendUint16(out, uint16(s.width))
	out = binary.BigEndian.AppendUint16(out, uint16(s.height))
	s.mu.Unlock()
	return s.write(out)
}

func (s *rfbScreen) write(message []byte) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	_, err := s.display.Write(message)
	return err
}

// follow reads what the display says until it ends. Only one goroutine may.
func (s *rfbScreen) follow() error {
	for {
		kind, err := s.in.ReadByte()
		if err != nil {
			return err
		}
		switch kind {
		case 0:
			if err := s.update(); err != nil {
				return err
			}
			select {
			case s.changed <- struct{}{}:
			default:
			}
			err = s.request(true)
		case 1: // SetColourMapEntries: true colour has none
			err = s.skip(5, func(head []byte) int { return 6 * int(binary.BigEndian.Uint16(head[3:])) })
		case 2: // Bell
		case 3: // ServerCutText
			err = s.skip(7, func(head []byte) int { return int(binary.BigEndian.Uint32(head[3:])) })
		default:
			err = fmt.Errorf("unsupported VNC message type %d", kind)
		}
		if err != nil {
			return err
		}
	}
}

// skip reads over a message whose head tells how long the rest is.
func (s *rfbScreen) skip(head int, rest func([]byte) int) error {
	raw, err := s.take(head)
	if err != nil {
		return err
	}
	n := rest(raw)
	if n > rfbCutTextMax {
		return fmt.Errorf("the VNC message is too large (%d bytes)", n)
	}
	_, err = s.in.Discard(n)
	return err
}

// update reads one FramebufferUpdate.
func (s *rfbScreen) update() error {
	head, err := s.take(3)
	if err != nil {
		return err
	}
	for range binary.BigEndian.Uint16(head[1:]) {
		raw, err := s.take(12)
		if err != nil {
			return err
		}
		at := func(i int) int { return int(binary.BigEndian.Uint16(raw[i:])) }
		x, y, width, height := at(0), at(2), at(4), at(6)
		switch encoding := int32(binary.BigEndian.Uint32(raw[8:])); encoding {
		case rfbRaw:
			err = s.draw(x, y, width, height)
		case rfbDesktopSize:
			if err = s.resize(width, height); err == nil {
				err = s.request(false)
			}
		default:
			err = fmt.Errorf("unsupported VNC encoding %d", encoding)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// draw reads a rectangle line by line.
func (s *rfbScreen) draw(x, y, width, height int) error {
	s.mu.Lock()
	screenWidth, screenHeight := s.width, s.height
	s.mu.Unlock()
	if x+width > screenWidth || y+height > screenHeight {
		return fmt.Errorf("the update of %d x %d pixels at %d, %d is outside the %d x %d screen", width, height, x, y, screenWidth, screenHeight)
	}
	line := make([]byte, width*rfbBytes)
	for row := range height {
		if _, err := io.ReadFull(s.in, line); err != nil {
			return err
		}
		s.mu.Lock()
		copy(s.pixels[((y+row)*screenWidth+x)*rfbBytes:], line)
		s.mu.Unlock()
	}
	return nil
}

// press sends keys, each pressed and let go of in turn.
func (s *rfbScreen) press(strokes []keystroke) error {
	var out []byte
	key := func(down byte, sym uint32) {
		out = binary.BigEndian.AppendUint32(append(out, 4, down, 0, 0), sym)
	}
	for _, k := range strokes {
		for _, m := range k.with {
			key(1, m)
		}
		key(1, k.key)
		key(0, k.key)
		for i := len(k.with) - 1; i >= 0; i-- {
			key(0, k.with[i])
		}
	}
	if len(out) == 0 {
		return nil
	}
	return s.write(out)
}
