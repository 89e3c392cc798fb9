// Package guessing estimates how many guesses an attacker needs for a password, by the method of zxcvbn.
//
// The word lists, keyboard layouts and scoring are those of github.com/trustelem/zxcvbn. The search for patterns is our own,
// because importing the library's builds 10 MB of hash tables in every process, including each CLI command. This one reads the
// lists once for each password. It also finds overlapping dates and repetitions, so its estimate can be lower.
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
	e := estimator{estimates: map[string]float64{}}
	for _, word := range known {
		e.known = append(e.known, strings.ToLower(word))
	}
	return e.guesses(password)
}

type estimator struct {
	known     []string
	estimates map[string]float64 // of the units of repetitions
}

func (e estimator) guesses(text string) float64 {
	if guesses, ok := e.estimates[text]; ok {
		return guesses
	}
	found := slices.Concat(words(text, e.known), keyboardWalks(text), e.repetitions(text), progressions(text), dates(text))
	match.Sort(found)
	e.estimates[text] = scoring.MostGuessableMatchSequence(text, found, false).Guesses
	return e.estimates[text]
}

// part is a match of text[from:to].
func part(pattern, text string, from, to int) *match.Match {
	return &match.Match{Pattern: pattern, I: from, J: to - 1, Token: text[from:to]}
}

// repetitions finds units that occur several times in a row, e.g. "abcabc".
func (e estimator) repetitions(text string) (found []*match.Match) {
	for from := range text {
		for size := range text[from:] {
			unit := text[from : from+size]
			if size == 0 || strings.Index(unit[1:]+unit, unit) < size-1 { // the unit is itself a repetition
				continue
			}
			for at := from + size; strings.HasPrefix(text[at:], unit); at += size {
				m := part("repeat", text, from, at+size)
				m.BaseGuesses = e.guesses(unit)
				m.RepeatCount = utf8.RuneCountInString(m.Token) / size // as in the library, multibyte units count for less
				found = append(found, m)
			}
		}
	}
	return found
}
