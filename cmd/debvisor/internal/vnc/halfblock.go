package vnc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Pace and bounds of a display in a terminal.
const (
	drawEvery      = 100 * time.Millisecond // at most
	drawColumnsMax = 1000
	drawRowsMax    = 500
)

// colour is red, green and blue.
type colour [3]uint8

// cell is one character of the terminal: an upper half block in one colour over
// another.
type cell struct{ upper, lower colour }

// canvas is what the terminal shows. Each character shows two pixels.
type canvas struct {
	columns, rows int // of the picture; a line below it is kept for words
	cells         []cell
	fresh         bool // nothing of it is on the terminal
}

// fit makes the canvas as large as the terminal.
func (c *canvas) fit(columns, rows int) {
	columns, rows = min(max(columns, 1), drawColumnsMax), min(max(rows-1, 1), drawRowsMax)
	if columns != c.columns || rows != c.rows {
		*c = canvas{columns: columns, rows: rows, cells: make([]cell, columns*rows), fresh: true}
	}
}

// paint returns what brings the terminal from what it shows to the picture.
func (c *canvas) paint(s *rfbScreen, words string) []byte {
	var out bytes.Buffer
	if c.fresh {
		out.WriteString("\x1b[0m\x1b[2J")
	}
	next := c.sample(s)
	var shown cell
	at := -1 // where the terminal's cursor is
	for i, now := range next {
		if now == c.cells[i] && !c.fresh {
			continue
		}
		if at != i || i%c.columns == 0 {
			fmt.Fprintf(&out, "\x1b[%d;%dH", i/c.columns+1, i%c.columns+1)
		}
		if at < 0 || now.upper != shown.upper {
			fmt.Fprintf(&out, "\x1b[38;2;%d;%d;%dm", now.upper[0], now.upper[1], now.upper[2])
		}
		if at < 0 || now.lower != shown.lower {
			fmt.Fprintf(&out, "\x1b[48;2;%d;%d;%dm", now.lower[0], now.lower[1], now.lower[2])
		}
		out.WriteString("▀")
		shown, at = now, i+1
	}
	if out.Len() > 0 {
		fmt.Fprintf(&out, "\x1b[0m\x1b[%d;1H\x1b[2K%.*s", c.rows+1, c.columns, words)
	}
	c.cells, c.fresh = next, false
	return out.Bytes()
}

// sample shrinks the picture into the canvas, its sides in proportion: each half
// block has the mean colour of the pixels below it. A small picture is not
// enlarged.
func (c *canvas) sample(s *rfbScreen) []cell {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]cell, len(c.cells))
	if s.width == 0 || s.height == 0 {
		return out
	}
	width, height := min(c.columns, s.width), min(2*c.rows, s.height)
	if width*s.height > height*s.width {
		width = max(1, height*s.width/s.height)
	} else {
		height = max(1, width*s.height/s.width)
	}
	for y := range height {
		for x := range width {
			mean := s.mean(x*s.width/width, y*s.height/height, (x+1)*s.width/width, (y+1)*s.height/height)
			if at := &out[y/2*c.columns+x]; y%2 == 0 {
				at.upper = mean
			} else {
				at.lower = mean
			}
		}
	}
	return out
}

// mean is the mean colour of the pixels between two corners. The caller holds mu.
func (s *rfbScreen) mean(left, top, right, bottom int) colour {
	var blue, green, red, count int
	for y := top; y < bottom; y++ {
		line := s.pixels[(y*s.width+left)*rfbBytes : (y*s.width+right)*rfbBytes]
		for ; len(line) > 0; line = line[rfbBytes:] {
			blue, green, red, count = blue+int(line[0]), green+int(line[1]), red+int(line[2]), count+1
		}
	}
	if count == 0 {
		return colour{}
	}
	return colour{uint8(red / count), uint8(green / count), uint8(blue / count)}
}

// View joins a display with a terminal.
type View struct {
	Out   io.Writer
	In    io.Reader
	Size  func() (columns, rows int)
	Words string // below the picture
}

// Run shows the display until it ends, Ctrl-] is typed or ctx ends.
func (v *View) Run(ctx context.Context, display io.ReadWriteCloser) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = display.Close() })
	defer stop()
	if err := enter(display); err != nil {
		return fmt.Errorf("display: %w", err)
	}
	s, err := openScreen(display)
	if err != nil {
		return fmt.Errorf("display: %w", err)
	}
	ended := make(chan error, 2)
	go func() { ended <- s.follow() }()
	// This goroutine ends with the process: a read from a terminal cannot be
	// called off.
	go func() { ended <- v.typeKeys(s) }()
	pace := time.NewTicker(drawEvery)
	defer pace.Stop()
	var c canvas
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-ended:
			if err == nil || ctx.Err() != nil {
				return nil
			}
			return api.Errorf(api.CodeUnavailable, "the display connection closed: %v", err).Do("run the command again to reconnect")
		case <-pace.C: // the terminal may have another size by now
			c.fit(v.Size())
			if !c.fresh {
				select {
				case <-s.changed:
				default:
					continue
				}
			}
			if _, err := v.Out.Write(c.paint(s, v.Words)); err != nil {
				return fmt.Errorf("draw: %w", err)
			}
		}
	}
}

// typeKeys sends keys until Ctrl-] or the end of the input.
func (v *View) typeKeys(s *rfbScreen) error {
	sequences, buffer := escapeSequences(), make([]byte, 4096)
	for {
		n, err := v.In.Read(buffer)
		keys, left := strokes(buffer[:n], sequences)
		if perr := s.press(keys); perr != nil {
			return perr
		}
		if left || errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read input: %w", err)
		}
	}
}
