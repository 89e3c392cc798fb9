package api

import (
	"encoding/hex"
	"strings"
)

// Algorithms of a Digest.
const (
	DigestSHA256 = "sha256"
	DigestSHA512 = "sha512"
)

// Digest is a checksum of a file.
type Digest struct {
	Algorithm string // DigestSHA256 or DigestSHA512
	Hex       string // in lower case
}

// ParseDigest reads 64 or 128 hexadecimal digits in either case, with or without a prefix such as "sha512:".
func ParseDigest(text string) (Digest, bool) {
	text = strings.ToLower(strings.TrimSpace(text))
	prefix, digits, named := strings.Cut(text, ":")
	if !named {
		digits = text
	}
	d := Digest{Algorithm: DigestSHA256, Hex: digits}
	if len(digits) == 128 {
		d.Algorithm = DigestSHA512
	}
	if _, err := hex.DecodeString(digits); err != nil || len(digits) != 64 && len(digits) != 128 {
		return Digest{}, false
	}
	if named && strings.ReplaceAll(prefix, "-", "") != d.Algorithm {
		return Digest{}, false
	}
	return d, true
}

// String returns the stored form, e.g. "sha512:9a1d...".
func (d Digest) String() string { return d.Algorithm + ":" + d.Hex }
