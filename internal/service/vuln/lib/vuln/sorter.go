package vuln

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

const (
	runBytesMax    = 2 * api.MiB // sorted in memory at a time
	sortedBytesMax = 2 * api.GiB // of all lines
)

// sorter sorts more lines than fit in memory: it writes sorted runs to a file, and merges them.
type sorter struct {
	file    *os.File
	lines   []string // of the next run, each with its newline
	bytes   int64
	written int64
	runs    []*io.SectionReader
}

func (s *sorter) add(line string) error {
	s.lines = append(s.lines, line)
	s.bytes += int64(len(line))
	if s.bytes > sortedBytesMax {
		return fmt.Errorf("the affected versions take more than %s", api.FormatSize(sortedBytesMax))
	}
	if s.bytes-s.written < runBytesMax {
		return nil
	}
	return s.flush()
}

func (s *sorter) flush() error {
	slices.Sort(s.lines)
	w := bufio.NewWriter(s.file)
	for _, line := range s.lines {
		_, _ = w.WriteString(line) // Flush returns the error
	}
	s.runs = append(s.runs, io.NewSectionReader(s.file, s.written, s.bytes-s.written))
	s.written = s.bytes
	s.lines = nil
	return w.Flush()
}

// runHead is the next line of a run.
type runHead struct {
	line string
	rest *bufio.Reader
}

// merge visits the distinct lines in order.
func (s *sorter) merge(visit func(line string) error) error {
	if err := s.flush(); err != nil {
		return err
	}
	var heads []runHead // in descending order
	for _, run := range s.runs {
		heads = append(heads, runHead{rest: bufio.NewReader(run)})
	}
	last := ""
	for len(heads) > 0 {
		head := heads[len(heads)-1]
		heads = heads[:len(heads)-1]
		if head.line != last {
			if err := visit(head.line); err != nil {
				return err
			}
			last = head.line
		}
		next, err := head.rest.ReadString('\n')
		if errors.Is(err, io.EOF) {
			continue
		}
		if err != nil {
			return err
		}
		at, _ := slices.BinarySearchFunc(heads, next, func(h runHead, line string) int { return strings.Compare(line, h.line) })
		heads = slices.Insert(heads, at, runHead{next, head.rest})
	}
	return nil
}
