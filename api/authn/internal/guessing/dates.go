package guessing

import (
	"strconv"
	"strings"
	"unicode"

	"github.com/trustelem/zxcvbn/match"
)

const (
	dateLengthMin = len("1191")
	dateLengthMax = len("11/11/1991")

	yearMin       = 1000
	yearMax       = 2050
	recentYearMin = 1900
	recentYearMax = 2019
)

// recentYears finds years that do not overlap.
func recentYears(text string) (found []*match.Match) {
	const digits = 4
	for from := 0; from+digits <= len(text); from++ {
		if year := number(text[from : from+digits]); year >= recentYearMin && year <= recentYearMax {
			m := part("regex", text, from, from+digits)
			m.RegexName = "recent_year"
			found = append(found, m)
			from = m.J
		}
	}
	return found
}

// dates finds dates with the year first or last, except those within a longer one. An ambiguous date has several matches.
func dates(text string) (found []*match.Match) {
	end := 0
	for from := range text {
		for to := min(from+dateLengthMax, len(text)); to > end && to >= from+dateLengthMin; to-- {
			separator, splits := dateFields(text[from:to])
			for _, fields := range splits {
				if year := yearOf(number(fields[0]), number(fields[1]), number(fields[2])); year != 0 {
					m := part("date", text, from, to)
					m.Separator = separator
					m.Year = year
					found = append(found, m)
					end = to
				}
			}
		}
	}
	return found
}

// fieldLengths are the forms of a date without separators.
var fieldLengths = [][3]int{
	{1, 1, 2}, {1, 2, 2}, {2, 1, 2}, {2, 2, 2}, {2, 1, 1},
	{1, 1, 4}, {1, 2, 4}, {2, 1, 4}, {2, 2, 4},
	{4, 1, 1}, {4, 1, 2}, {4, 2, 1}, {4, 2, 2},
}

// dateFields returns the ways to split a token into three fields.
func dateFields(token string) (separator string, splits [][]string) {
	for _, r := range token {
		if !unicode.IsSpace(r) && !strings.ContainsRune(`-./\_`, r) {
			continue
		}
		if fields := strings.Split(token, string(r)); len(fields) == 3 && len(fields[1]) <= 2 && len(token) >= len("1/1/91") {
			return string(r), [][]string{fields}
		}
		return "", nil
	}
	for _, n := range fieldLengths {
		if n[0]+n[1]+n[2] == len(token) {
			splits = append(splits, []string{token[:n[0]], token[n[0]:][:n[1]], token[n[0]+n[1]:]})
		}
	}
	return "", splits
}

// number is the value of one to four digits, or -1.
func number(digits string) int {
	n, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || len(digits) > 4 {
		return -1
	}
	return int(n)
}

// yearOf returns the year of the date that three numbers stand for, or 0.
func yearOf(first, middle, last int) int {
	if first < 0 || middle < 1 || last < 0 || first+last == 0 {
		return 0
	}
	for _, d := range []struct{ year, other int }{{last, first}, {first, last}} {
		switch {
		case min(middle, d.other) > 12 || max(middle, d.other) > 31:
		case d.year <= yearMax%100:
			return 2000 + d.year
		case d.year < 100:
			return 1900 + d.year
		case d.year >= yearMin && d.year <= yearMax:
			return d.year
		}
	}
	return 0
}
