package appcatalog

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"aead.dev/minisign"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
)

// SignatureSuffix is what minisign appends to the name of a file.
const SignatureSuffix = ".minisig"

// Verify returns the index and the key that signed it. It parses the index only after the signature has been checked.
func Verify(signed api.CatalogImport, keys []string) (*api.CatalogIndex, string, error) {
	if err := checkSize(signed.Index); err != nil {
		return nil, "", err
	}
	text := []byte(strings.TrimSpace(strings.TrimPrefix(signed.Signature, api.ByteOrderMark)))
	var signature minisign.Signature
	if len(text) > api.CatalogSignatureBytesMax || signature.UnmarshalText(text) != nil {
		return nil, "", api.Invalid("signature", "is not a minisign signature").Do("sign the index with: minisign -Sm index.json")
	}
	refusal := api.Invalid("signature", "the index is signed with key %016X, which the catalog does not trust", signature.KeyID).
		Do("compare the catalog's keys with the publisher's public key")
	for _, key := range keys {
		var public minisign.PublicKey
		if public.UnmarshalText([]byte(key)) != nil || public.ID() != signature.KeyID {
			continue
		}
		if minisign.Verify(public, signed.Index, text) {
			index, err := Decode(signed.Index)
			return index, key, err
		}
		refusal = api.Invalid("signature", "does not match the index, which was altered after it was signed").
			Do("get both files from the publisher again")
	}
	return nil, "", refusal
}

// Decode ignores unknown fields, so that a newer publisher's withdrawals still arrive.
func Decode(raw []byte) (*api.CatalogIndex, error) {
	var index api.CatalogIndex
	if err := json.Unmarshal(bytes.TrimPrefix(raw, []byte(api.ByteOrderMark)), &index); err != nil {
		return nil, api.Invalid("index", "is not a catalog index: %s", api.CleanText(err.Error(), api.TextLengthMax))
	}
	index.Expires = index.Expires.UTC()
	return &index, index.Validate()
}

// Encode returns the file to sign.
func Encode(index *api.CatalogIndex) ([]byte, error) {
	if err := index.Validate(); err != nil {
		return nil, err
	}
	raw, err := json.MarshalIndent(index, "", "  ")
	if err != nil {
		return nil, err
	}
	raw = append(raw, '\n')
	return raw, checkSize(raw)
}

func checkSize(index []byte) error {
	if len(index) > api.CatalogIndexBytesMax {
		return api.Errorf(api.CodeLimit, "the index is too large").Allow("at most %s", api.FormatSize(api.CatalogIndexBytesMax)).
			Do("the publisher must remove old versions, or split the catalog")
	}
	return nil
}

// CompareVersions orders the valid versions of an app. Numbers compare as numbers, and 2.0-rc.1 precedes 2.0.
func CompareVersions(a, b string) int {
	return cmp.Or(vuln.Deb.Compare(strings.ReplaceAll(a, "-", "~"), strings.ReplaceAll(b, "-", "~")), strings.Compare(a, b))
}
