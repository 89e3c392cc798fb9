package zonefile

import (
	"iter"
	"strings"
	"unicode/utf8"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
)

// entryBytesMax leaves room for the longest value, and for its owner, TTL, class and type.
const entryBytesMax = 2 * api.DNSValuesBytesMax

// entry is a record or a directive. Parentheses continue it over several lines.
type entry struct {
	line     int
	indented bool // the owner is omitted
	fields   []string
	comment  string // of its last line, with the semicolon
	cut      bool   // the comment begins directly after a field

	open  bool // within parentheses
	bytes int
}

// entries splits a text with LF line endings. With hidden, it includes the records behind hiddenMark.
func entries(text string, hidden bool) iter.Seq2[entry, error] {
	return func(yield func(entry, error) bool) {
		var e entry
		number := 0
		for line := range strings.SplitSeq(text, "\n") {
			number++
			line = strings.TrimPrefix(line, api.ByteOrderMark) // of concatenated files
			if hidden {
				line = strings.TrimPrefix(line, hiddenMark)
			}
			if !e.open {
				e = entry{line: number, indented: strings.IndexAny(line, " \t") == 0}
			}
			err := e.scan(line)
			if err == nil && (e.open || len(e.fields) == 0) {
				continue
			}
			if !yield(e, err) || e.open { // after an error in parentheses, the start of the next entry is unknown
				return
			}
		}
		if e.open {
			yield(e, invalid("a closing parenthesis is missing"))
		}
	}
}

func (e *entry) scan(line string) error {
	for {
		line = strings.TrimLeft(line, " \t")
		switch {
		case line == "" || line[0] == ';':
			e.comment = line
			return nil
		case line[0] == '(' && e.open:
			return invalid("a closing parenthesis is missing")
		case line[0] == ')' && !e.open:
			return invalid("an opening parenthesis is missing")
		case line[0] == '(' || line[0] == ')':
			e.open = !e.open
			line = line[1:]
			continue
		}
		n, err := dnstext.FieldLength(line)
		if err != nil {
			return invalid("%v", err)
		}
		e.bytes += n
		if err := e.checkField(line[:n]); err != nil {
			return err
		}
		e.fields = append(e.fields, line[:n])
		line = line[n:]
		e.cut = strings.HasPrefix(line, ";")
	}
}

func (e *entry) checkField(field string) error {
	first, _ := utf8.DecodeRuneInString(field)
	switch {
	case e.bytes > entryBytesMax:
		return invalid("the record has more than %d bytes", entryBytesMax)
	case !utf8.ValidString(field):
		return invalid("the record is not UTF-8").Do("save the file as UTF-8")
	case strings.ContainsRune("“”„", first):
		return invalid("the record has typographic quotes").Do(`replace them with "`)
	case first != '"' && strings.ContainsRune(field, '\u00a0'):
		return invalid("the record has a no-break space (U+00A0)").Do("replace it with a space")
	}
	return nil
}
