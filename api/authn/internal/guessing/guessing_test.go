package guessing_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/trustelem/zxcvbn"
	"github.com/trustelem/zxcvbn/frequency"

	"github.com/debvisor/debvisor/api/authn/internal/guessing"
)

var samples = flag.Int("passwords", 300, "number of passwords to compare with the library")

var known = []string{"Alice", "", "Jürgen", "alice@example.org", "debvisor"}

func pick(r *rand.Rand, from ...string) string { return from[r.IntN(len(from))] }

func excerpt(r *rand.Rand, from ...string) string {
	text := []rune(pick(r, from...))
	at := r.IntN(len(text) - 2)
	return string(text[at:min(len(text), at+2+r.IntN(10))])
}

// fragment is an instance of one of the patterns, or noise.
func fragment(r *rand.Rand) string {
	list := frequency.FrequencyLists[pick(r, slices.Sorted(maps.Keys(frequency.FrequencyLists))...)]
	word := list[r.IntN(1+r.IntN(1+r.IntN(len(list))))]
	switch r.IntN(11) {
	case 0:
		return pick(r, strings.ToUpper(word), strings.ToUpper(word[:1])+word[1:])
	case 1:
		return strings.NewReplacer("a", pick(r, "4", "@"), "i", pick(r, "1", "!", "|"), "l", pick(r, "l", "1", "7", "|"), "b", "8", "x", "%",
			"c", pick(r, "(", "[", "{", "<"), "e", "3", "g", pick(r, "6", "9"), "o", "0", "s", pick(r, "$", "5"), "t", pick(r, "+", "7"),
			"z", "2").Replace(word)
	case 2:
		backwards := []rune(fragment(r))
		slices.Reverse(backwards)
		return string(backwards)
	case 3:
		return strings.Repeat(fragment(r), 2+r.IntN(3))
	case 4:
		return excerpt(r, "zxcvbhu876tfdeWQ!@#$%^YHJKL:", "aoeuidhtnslrcgFYP", "0123698741258/*-+")
	case 5:
		return excerpt(r, "abcdefghijklmnop", "ACEGIKMOQSUWY", "9876543210", "afkpuz")
	case 6:
		year := fmt.Sprint(1890 + r.IntN(170))[2*r.IntN(2):]
		fields := []string{year, fmt.Sprintf(pick(r, "%d", "%02d"), r.IntN(14)), fmt.Sprint(r.IntN(33)), year}
		return strings.Join(fields[r.IntN(2):][:3], pick(r, "", "", "-", "/", ".", " ", "_", `\`))
	case 7:
		return pick(r, known...)
	case 8:
		return excerpt(r, fmt.Sprint(r.Uint64()), "k#Vq9~zR;x2&Tm", "größeПарольабвг密码是秘密")
	}
	return word
}

func TestTheVerdictsAreThoseOfTheLibrary(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var weak, stricter int
	for range *samples {
		password := fragment(r)
		for utf8.RuneCountInString(password) < 10 {
			password += fragment(r)
		}
		password = fmt.Sprintf("%.64s", password)
		want := zxcvbn.PasswordStrength(password, known)
		got := guessing.Guesses(password, known)
		if want.Score >= 3 && got < guessing.Strong && strings.ContainsAny(password, "17|") {
			stricter++ // the library misses some words with lookalikes that stand for two letters
		} else if (want.Score < 3) != (got < guessing.Strong) {
			t.Errorf("%q takes %g guesses, but %g according to the library", password, got, want.Guesses)
		}
		if want.Score < 3 {
			weak++
		}
	}
	if weak < *samples/4 || stricter > *samples/50 {
		t.Errorf("of %d passwords, %d are weak for both, and %d only here", *samples, weak, stricter)
	}
}

func TestEachPatternHasTheEstimateOfTheLibrary(t *testing.T) {
	for _, password := range []string{
		"", "x", "Basketball", "llabteksab", "b4$ke+b4ll", "JÜRGEN", "zxcvbhu876tfdeWQ!", "aoeuidhtnslrc", "369874125", "acegikmoq",
		"zyxwvuts", "1987", "24.12.1987", "19871224", "k#Vqk#Vqk#Vq", "correct horse battery staple",
	} {
		if got, want := guessing.Guesses(password, known), zxcvbn.PasswordStrength(password, known).Guesses; got != want {
			t.Errorf("%q takes %g guesses, want %g", password, got, want)
		}
	}
}

func TestTheWordListsAreInLowerCase(t *testing.T) {
	for name, list := range frequency.FrequencyLists {
		if all := strings.Join(list, " "); all != strings.ToLower(all) {
			t.Errorf("%s has words that the search cannot find", name)
		}
	}
}

func FuzzGuesses(f *testing.F) {
	for _, seed := range []string{strings.Repeat("1", 64), strings.Repeat("p4$$w0rd1|7!(<69abcdefghijklmnop", 2),
		"İ\u212a\ufffd\x00", "1..2"} {
		f.Add(seed, "\xff")
	}
	f.Fuzz(func(t *testing.T, password, word string) {
		password = fmt.Sprintf("%.64s", strings.ToValidUTF8(password, "?"))
		if got := guessing.Guesses(password, []string{word}); got < 1 {
			t.Errorf("%q takes %g guesses", password, got)
		}
	})
}
