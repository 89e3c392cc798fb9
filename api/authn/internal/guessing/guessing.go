// Package guessing estimates how many guesses an attacker needs for a password, by the method of zxcvbn.
//
// The word lists, keyboard layouts and scoring are those of github.com/trustelem/zxcvbn. The search for patterns is our own,
// because importing the library's builds 10 MB of hash tables in every process, including each CLI command. This one reads the
// lists once for each password. Its verdicts are the same, except for words with lookalikes that the library misses.
package guessing

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/trustelem/zxcvbn/match"
	"github.com/trustelem/zxcvbn/scoring"
)

// Strong is the number of guesses at which zxcvbn's score reaches 3 of 4.
const Strong = 1e8 + 5

// Guesses estimates the guesses for a password in valid UTF-8, if the attacker tries the known words first.
// The caller limits its length: the work grows faster than the square of it.
func Guesses(password string, known []string) float64 {
	var lower []string
	for _, word := range known {
		lower = append(lower, strings.ToLower(word))
	}
	found := slices.Concat(words(password, lower), keyboardWalks(password), repetitions(password), progressions(password),
		recentYears(password), dates(password))
	match.Sort(found)
	return scoring.MostGuessableMatchSequence(password, found, false).Guesses
}

// part is a match of text[from:to].
func part(pattern, text string, from, to int) *match.Match {
	return &match.Match{Pattern: pattern, I: from, J: to - 1, Token: text[from:to]}
}

// repetitions finds units that occur several times in a row, e.g. "abcabc". They do not overlap.
func repetitions(text string) (found []*match.Match) {
	end := 0
	for from := range text {
		if from < end {
			continue
		}
		token := repeatedPrefix(text[from:])
		if token == "" {
			continue
		}
		unit := token[:1+strings.Index(token[1:]+token, token)]
		_, lastBytes := utf8.DecodeLastRuneInString(token)
		end = from + len(token)
		m := part("repeat", text, from, end)
		m.BaseGuesses = Guesses(unit, nil)
		// As in the library, multibyte units count for less, and one that ends in a multibyte character ends the search.
		m.RepeatCount = utf8.RuneCountInString(token) / len(unit)
		m.J = end - lastBytes
		found = append(found, m)
		if lastBytes > 1 {
			break
		}
	}
	return found
}

// repeatedPrefix is the run of the shortest or of the longest unit that text begins with twice, whichever run is longer.
func repeatedPrefix(text string) string {
	var ends []int
	for size := range text {
		end := size
		for size > 0 && strings.HasPrefix(text[end:], text[:size]) {
			end += size
		}
		if end > size {
			ends = append(ends, end)
		}
	}
	if len(ends) == 0 {
		return ""
	}
	return text[:max(ends[0], ends[len(ends)-1])]
}
