package guessing

import (
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/trustelem/zxcvbn/frequency"
	"github.com/trustelem/zxcvbn/match"
)

// lookalikes has the letters that a digit or symbol can stand for, as in "p4$$word".
var lookalikes = [utf8.RuneSelf]string{
	'0': "o", '1': "il", '2': "z", '3': "e", '4': "a", '5': "s", '6': "g", '7': "lt", '8': "b", '9': "g",
	'!': "i", '$': "s", '%': "x", '(': "c", '+': "t", '<': "c", '@': "a", '[': "c", '{': "c", '|': "il",
}

// character is one character of a password, and its position in bytes.
type character struct {
	lower    rune
	letters  string // that it can stand for
	from, to int
}

// reading is a password in one direction.
type reading struct {
	text     string
	reversed bool
	starts   map[rune][][]character // the rest of the password, from each place where a letter can be read
}

func newReading(text string, reversed bool) *reading {
	var characters []character
	for at, r := range text {
		c := character{lower: unicode.ToLower(r), from: at, to: at + utf8.RuneLen(r)}
		if r < utf8.RuneSelf && !reversed {
			c.letters = lookalikes[r]
		}
		characters = append(characters, c)
	}
	if reversed {
		slices.Reverse(characters)
	}
	r := &reading{text: text, reversed: reversed, starts: map[rune][][]character{}}
	for i, c := range characters {
		for _, letter := range string(c.lower) + c.letters {
			r.starts[letter] = append(r.starts[letter], characters[i:])
		}
	}
	return r
}

// words finds the known words and those of the lists, also backwards or with lookalikes. All words are in lower case.
func words(text string, known []string) (found []*match.Match) {
	lists := [][]string{known}
	for _, name := range slices.Sorted(maps.Keys(frequency.FrequencyLists)) {
		lists = append(lists, frequency.FrequencyLists[name])
	}
	for _, r := range []*reading{newReading(text, false), newReading(text, true)} {
		for _, list := range lists {
			found = append(found, r.search(list)...)
		}
	}
	return found
}

// search takes a list that has the most common word first.
func (r *reading) search(list []string) (found []*match.Match) {
	for i, word := range list {
		if word == "" || len(word) > len(r.text) {
			continue
		}
		initial, _ := utf8.DecodeRuneInString(word)
		for _, rest := range r.starts[initial] {
			if spells(rest, word) && consistent(rest, []rune(word)) {
				found = append(found, r.match(rest, []rune(word), i+1))
			}
		}
	}
	return found
}

// spells reports whether the characters begin with the word.
func spells(rest []character, word string) bool {
	for _, letter := range word {
		if len(rest) == 0 {
			return false
		}
		if letter != rest[0].lower && (len(word) == 1 || !strings.ContainsRune(rest[0].letters, letter)) {
			return false
		}
		rest = rest[1:]
	}
	return true
}

// consistent reports whether each character stands for one letter throughout the word, and each letter has at most one lookalike.
// Unambiguous lookalikes are either all read as letters, or none.
func consistent(rest []character, word []rune) bool {
	for i := range word {
		for k := range i {
			sameCharacter := rest[i].lower == rest[k].lower
			sameLetter := word[i] == word[k]
			replaced := rest[i].lower != word[i]
			otherReplaced := rest[k].lower != word[k]
			if len(rest[i].letters) == 1 && len(rest[k].letters) == 1 && replaced != otherReplaced {
				return false
			}
			if sameCharacter && !sameLetter || sameLetter && replaced && otherReplaced && !sameCharacter {
				return false
			}
		}
	}
	return true
}

func (r *reading) match(rest []character, word []rune, rank int) *match.Match {
	first, last := rest[0], rest[len(word)-1]
	m := part("dictionary", r.text, min(first.from, last.from), max(first.to, last.to))
	m.Rank = rank
	m.Reversed = r.reversed
	m.Sub = map[string]string{}
	for i, letter := range word {
		if rest[i].lower != letter {
			m.Sub[string(rest[i].lower)] = string(letter)
			m.L33t = true
		}
	}
	return m
}
