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
)

// dates finds years, and dates with the year first or last. An ambiguous date has one match for each possible year.
func dates(text string) (found []*match.Match) {
	for from := range text {
		for to := from + dateLengthMin; to <= min(from+dateLengthMax, len(text)); to++ {
			if year := number(text[from:to]); year >= recentYearMin && year <= yearMax {
				m := part("regex", text, from, to)
				m.RegexName = "recent_year"
				found = append(found, m)
			}
			separator, splits := dateFields(text[from:to])
			for _, fields := range splits {
				for _, year := range yearsOf(number(fields[0]), number(fields[1]), number(fields[2])) {
					m := part("date", text, from, to)
					m.Separator = separator
					m.Year = year
					found = append(found, m)
				}
			}
		}
	}
	return found
}

// dateFields returns the ways to split a token into three fields.
func dateFields(token string) (separator string, splits [][]string) {
	for _, r := range token {
		if !unicode.IsSpace(r) && !strings.ContainsRune(`-./\_`, r) {
			continue
		}
		if fields := strings.Split(token, string(r)); len(fields) == 3 {
			return string(r), [][]string{fields}
		}
		return "", nil
	}
	if len(token) > len("11111991") {
		return "", nil
	}
	for _, first := range []int{1, 2, 4} {
		for last := first + 1; last <= min(first+2, len(token)-1); last++ {
			splits = append(splits, []string{token[:first], token[first:last], token[last:]})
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

// yearsOf returns the years of the dates that three numbers can stand for.
func yearsOf(first, middle, last int) (years []int) {
	if first < 0 || middle < 1 || last < 0 {
		return nil
	}
	for _, d := range []struct{ year, other int }{{first, last}, {last, first}} {
		switch {
		case min(middle, d.other) > 12 || max(middle, d.other) > 31:
		case d.year <= yearMax%100:
			years = append(years, 2000+d.year)
		case d.year < 100:
			years = append(years, 1900+d.year)
		case d.year >= yearMin && d.year <= yearMax:
			years = append(years, d.year)
		}
	}
	return years
}
