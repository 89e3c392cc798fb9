package guessing

import (
	"iter"
	"slices"
	"strings"

	"github.com/trustelem/zxcvbn/adjacency"
	"github.com/trustelem/zxcvbn/match"
)

const (
	runLengthMin = 3
	strideMax    = 5 // between the characters of a progression

	shiftedKeys = `ABCDEFGHIJKLMNOPQRSTUVWXYZ!"#$%&()*+:<>?@^_{|}~`
)

// runs cuts the positions from 0 to n before each one that does not continue its predecessor, and yields the pieces.
func runs(n int, continues func(at int) bool) iter.Seq2[int, int] {
	return func(yield func(from, to int) bool) {
		from := 0
		for to := 1; to <= n; to++ {
			if to < n && continues(to) {
				continue
			}
			if !yield(from, to) {
				return
			}
			from = to
		}
	}
}

// progressions finds characters at equal distances, e.g. "abcd" and "9753".
func progressions(text string) (found []*match.Match) {
	stride := func(at int) int { return int(text[at+1]) - int(text[at]) }
	for from, last := range runs(len(text)-1, func(at int) bool { return stride(at) == stride(at-1) }) {
		m := part("sequence", text, from, last+1)
		m.Ascending = stride(from) > 0
		size := max(stride(from), -stride(from))
		if size == 1 || size > 1 && size <= strideMax && len(m.Token) >= runLengthMin {
			found = append(found, m)
		}
	}
	return found
}

// keyboardWalks finds neighboring keys, e.g. "qwerfdsa".
func keyboardWalks(text string) (found []*match.Match) {
	for _, layout := range []string{"qwerty", "dvorak", "keypad", "mac_keypad"} {
		neighbors := adjacency.Graphs[layout].Graph
		direction := func(at int) int {
			return slices.IndexFunc(neighbors[text[at-1:at]], func(key string) bool { return strings.Contains(key, text[at:at+1]) })
		}
		for from, to := range runs(len(text), func(at int) bool { return direction(at) >= 0 }) {
			if to-from < runLengthMin {
				continue
			}
			m := part("spatial", text, from, to)
			m.Graph = layout
			for at := from; at < to; at++ {
				if at == from+1 || at > from && direction(at) != direction(at-1) {
					m.Turns++
				}
				if !strings.HasSuffix(layout, "keypad") && strings.Contains(shiftedKeys, text[at:at+1]) {
					m.ShiftedCount++
				}
			}
			found = append(found, m)
		}
	}
	return found
}
