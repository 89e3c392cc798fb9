// Package authn proves that people are who they say they are: it hashes and
// checks passwords, tells weak ones, and slows down those who guess. It is pure
// but for the randomness of salts, and knows neither the cluster nor HTTP.
package authn

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/crypto/argon2"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authn/internal/guessing"
)

// Cost is what hashing a password takes, as RFC 9106 names it.
type Cost struct {
	MemoryKiB uint32
	Passes    uint32
	Lanes     uint8
}

// DefaultCost is above the least that OWASP's password storage cheat sheet
// asks of Argon2id (19 MiB, two passes): about a tenth of a second.
func DefaultCost() Cost { return Cost{MemoryKiB: 64 << 10, Passes: 2, Lanes: 1} }

const (
	saltBytes  = 16
	hashBytes  = 32
	phcPrefix  = "$argon2id$v=19$"
	guessedMax = 64      // characters that the strength is judged by: it costs the square of them
	memoryMax  = 1 << 20 // KiB, of a hash that is checked
	passesMax  = 64
)

// HashPassword hashes a password with a fresh salt, in the PHC string format.
// It takes the cost's memory and time.
func HashPassword(password string, c Cost) string {
	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // never fails: the program ends instead
	return encode(c, salt, argon2.IDKey([]byte(password), salt, c.Passes, c.MemoryKiB, c.Lanes, hashBytes))
}

// NobodysHash is a hash that no password has and that takes as long to check as
// that of somebody. Making it costs nothing.
func NobodysHash(c Cost) string {
	random := make([]byte, saltBytes+hashBytes)
	_, _ = rand.Read(random)
	return encode(c, random[:saltBytes], random[saltBytes:])
}

func encode(c Cost, salt, sum []byte) string {
	b64 := base64.RawStdEncoding
	return fmt.Sprintf("%sm=%d,t=%d,p=%d$%s$%s", phcPrefix, c.MemoryKiB, c.Passes, c.Lanes, b64.EncodeToString(salt), b64.EncodeToString(sum))
}

// CheckPassword reports whether a password has the hash. It compares in
// constant time. A hash that it cannot read fits no password.
func CheckPassword(password, hash string) bool {
	c, salt, want, err := decode(hash)
	if err != nil {
		return false
	}
	got := argon2.IDKey([]byte(password), salt, c.Passes, c.MemoryKiB, c.Lanes, uint32(len(want)))
	return subtle.ConstantTimeCompare(got, want) == 1
}

func decode(hash string) (c Cost, salt, sum []byte, err error) {
	bad := errors.New("not an Argon2id version 19 hash")
	rest, ok := strings.CutPrefix(hash, phcPrefix)
	parts := strings.Split(rest, "$")
	if !ok || len(parts) != 3 {
		return c, nil, nil, bad
	}
	numbers := map[string]uint64{}
	for field := range strings.SplitSeq(parts[0], ",") {
		name, text, _ := strings.Cut(field, "=")
		if numbers[name], err = strconv.ParseUint(text, 10, 32); err != nil {
			return c, nil, nil, bad
		}
	}
	if m, t, p := numbers["m"], numbers["t"], numbers["p"]; m < 8 || m > memoryMax || t < 1 || t > passesMax || p < 1 || p > 255 {
		return c, nil, nil, bad
	}
	c = Cost{MemoryKiB: uint32(numbers["m"]), Passes: uint32(numbers["t"]), Lanes: uint8(numbers["p"])}
	if salt, err = base64.RawStdEncoding.DecodeString(parts[1]); err != nil || len(salt) < 8 {
		return c, nil, nil, bad
	}
	if sum, err = base64.RawStdEncoding.DecodeString(parts[2]); err != nil || len(sum) != hashBytes {
		return c, nil, nil, bad
	}
	return c, salt, sum, nil
}

// CheckStrength refuses a password that is too short, too long or easily
// guessed: a common one, or one made of words, dates, keyboard rows and what
// is known of the user.
func CheckStrength(password string, known ...string) *api.Error {
	if n := utf8.RuneCountInString(password); n < api.PasswordLengthMin {
		return api.Invalid("password", "has %d characters", n).Allow("at least %d", api.PasswordLengthMin)
	}
	if len(password) > api.PasswordLengthMax {
		return api.Invalid("password", "has %d bytes", len(password)).Allow("at most %d", api.PasswordLengthMax)
	}
	if !utf8.ValidString(password) {
		return api.Invalid("password", "is not valid UTF-8")
	}
	judged := password
	if r := []rune(password); len(r) > guessedMax {
		judged = string(r[:guessedMax])
	}
	if guessing.Guesses(judged, append(known, "debvisor")) < guessing.Strong {
		return api.Invalid("password", "is too easy to guess").Allow("a password that takes more than 10^8 guesses").
			Do("use several unrelated words, or generate one with a password manager")
	}
	return nil
}
