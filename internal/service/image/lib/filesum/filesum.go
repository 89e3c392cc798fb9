// Package filesum compares an uploaded file with its image, where the upload does not pass through a pool as a whole.
package filesum

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// Header carries the checksums of the whole file in a request that sends a part of it (RFC 9530).
const Header = "Repr-Digest"

// Sums has the checksums of a file by algorithm, as api.Digest names it.
type Sums map[string][]byte

// Of reads a file to its end.
func Of(r io.Reader) (Sums, error) {
	short := sha256.New()
	long := sha512.New()
	if _, err := io.Copy(io.MultiWriter(short, long), r); err != nil {
		return nil, err
	}
	return Sums{api.DigestSHA256: short.Sum(nil), api.DigestSHA512: long.Sum(nil)}, nil
}

// Parse reads the value of Header. It ignores members that it does not understand.
func Parse(header string) Sums {
	sums := Sums{}
	for member := range strings.SplitSeq(header, ",") {
		name, value, found := strings.Cut(strings.TrimSpace(member), "=:")
		if sum, err := base64.StdEncoding.DecodeString(strings.TrimSuffix(value, ":")); found && err == nil {
			sums[strings.Replace(name, "sha-", "sha", 1)] = sum
		}
	}
	return sums
}

// String is the value of Header.
func (s Sums) String() string {
	var members []string
	for _, name := range slices.Sorted(maps.Keys(s)) {
		members = append(members, strings.Replace(name, "sha", "sha-", 1)+"=:"+base64.StdEncoding.EncodeToString(s[name])+":")
	}
	return strings.Join(members, ", ")
}

// Compare reports whether the file is the image or its source. It returns CodeInvalid if it is neither, and false without
// an error if the checksums at hand cannot decide that.
func (s Sums) Compare(image *api.Image) (same bool, err error) {
	digests, decidable := image.UploadDigests()
	for _, d := range digests {
		if hex.EncodeToString(s[d.Algorithm]) == d.Hex {
			return true, nil
		}
		decidable = decidable && s[d.Algorithm] != nil
	}
	if !decidable {
		return false, nil
	}
	want := digests[0]
	return false, api.Invalid("file", "checksum mismatch: got %x, expected %s", s[want.Algorithm], want.Hex).
		On(api.KindImage, api.Key(image.Tenant, image.Name)).
		Do("the content of an image cannot change; create another one[[: %s]]", cmdline.New("image create NAME --file FILE"))
}
