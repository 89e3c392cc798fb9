package vuln

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/debvisor/debvisor/api"
)

const (
	stringBytesMax = 1024        // longer JSON strings are cut; they are descriptions, which a feed does not keep
	valueBytesMax  = 2 * api.MiB // of one member or array element, after its strings were cut
)

// jsonStream decodes a document of any size in bounded memory.
type jsonStream struct {
	decoder *json.Decoder
	input   *shortener
}

func newJSONStream(r io.Reader) jsonStream {
	input := &shortener{r: r}
	return jsonStream{json.NewDecoder(input), input}
}

// members calls visit for each member of the document, which must be one object. visit consumes the value.
func (s jsonStream) members(visit func(name string) error) error {
	first, err := s.decoder.Token()
	if err != nil {
		return err
	}
	if first != json.Delim('{') {
		return errors.New("expected a JSON object")
	}
	err = s.untilClosed(func() error {
		token, err := s.decoder.Token()
		if err != nil {
			return err
		}
		name, _ := token.(string)
		return visit(name)
	})
	if err != nil {
		return err
	}
	_, err = s.decoder.Token()
	switch {
	case err == nil:
		return errors.New("unexpected data after the JSON object")
	case errors.Is(err, io.EOF):
		return nil
	}
	return err
}

func (s jsonStream) untilClosed(visit func() error) error {
	for s.decoder.More() {
		s.input.valueBytes = 0
		if err := visit(); err != nil {
			return err
		}
	}
	_, err := s.decoder.Token()
	return err
}

// eachElement decodes the next value, an array or null, one element at a time.
func eachElement[T any](s jsonStream, visit func(*T) error) error {
	first, err := s.decoder.Token()
	if err != nil || first == nil {
		return err
	}
	if first != json.Delim('[') {
		return errors.New("expected a JSON array")
	}
	return s.untilClosed(func() error {
		var element T
		if err := s.decoder.Decode(&element); err != nil {
			return err
		}
		return visit(&element)
	})
}

// ignored is a JSON value that is not stored.
type ignored struct{}

// UnmarshalJSON implements json.Unmarshaler.
func (*ignored) UnmarshalJSON([]byte) error { return nil }

// shortener cuts long strings and runs of white space out of JSON text, because encoding/json buffers both.
type shortener struct {
	r           io.Reader
	valueBytes  int64
	stringBytes int
	hexDigits   int // that remain of a \u escape

	inString, escaped, cutting, afterSpace bool
}

// Read implements io.Reader.
func (s *shortener) Read(p []byte) (kept int, err error) {
	if s.valueBytes > valueBytesMax {
		return 0, fmt.Errorf("a JSON value is larger than %s", api.FormatSize(valueBytesMax))
	}
	for kept == 0 && err == nil && len(p) > 0 {
		var n int
		n, err = s.r.Read(p)
		for _, c := range p[:n] {
			if s.keeps(c) {
				p[kept] = c
				kept++
			}
		}
	}
	s.valueBytes += int64(kept)
	return kept, err
}

func (s *shortener) keeps(c byte) bool {
	switch {
	case !s.inString:
		space := c == ' ' || c == '\n' || c == '\r' || c == '\t'
		repeated := space && s.afterSpace
		s.afterSpace = space
		s.inString = c == '"'
		s.stringBytes = 0
		return !repeated
	case s.escaped:
		s.escaped = false
		if c == 'u' {
			s.hexDigits = 4
		}
	case s.hexDigits > 0:
		s.hexDigits--
	case c == '"':
		s.inString = false
		return true
	default: // a cut never splits an escape
		s.escaped = c == '\\'
		s.cutting = s.stringBytes >= stringBytesMax
	}
	s.stringBytes++
	return !s.cutting
}
