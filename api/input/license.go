package input

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// limitNames are the JSON fields of api.Quota that a license can limit.
var limitNames = []string{"vms", "cpus", "memory_bytes", "disk_bytes", "volumes", "snapshots", "keys", "addresses"}

// CheckLicense refuses a license with a restriction that api.ParseLicense ignores, so that it would grant more than its issuer
// meant. Other unknown claims are accepted, as RFC 7519 requires. It does not check the signature.
func CheckLicense(token string) *api.Error {
	if _, err := api.ParseLicense(token); err != nil {
		return err
	}
	parts := strings.Split(strings.Join(strings.Fields(token), ""), ".")
	payload, _ := base64.RawURLEncoding.DecodeString(parts[1]) // ParseLicense has decoded it
	if err := eachClaim(payload, checkClaim); err != nil {
		return err.Do("ask the issuer for a corrected license")
	}
	return nil
}

func checkClaim(name string, value json.RawMessage) *api.Error {
	switch name {
	case "limits":
		return eachClaim(value, checkLimit)
	case "aud", "fingerprints":
		if text := strings.Join(strings.Fields(string(value)), ""); text == `""` || text == "[]" {
			return api.Invalid("token", "has an empty claim %s, which would make it valid in every cluster", name)
		}
		return nil
	}
	misplaced := slices.Contains(limitNames, name) || slices.Contains(limitNames, name+"_bytes") || strings.HasPrefix(name, "limits.")
	if misplaced || resembles(name, "limits") || resembles(name, "fingerprints") {
		return api.Invalid("token", "has the claim %.64q, which would be ignored", name).Allow("restrictions in limits, aud and fingerprints")
	}
	return nil
}

// resembles reports whether a name is a claim with one letter missing, added or changed, or with two letters swapped.
func resembles(name, claim string) bool {
	for i := range min(len(name), len(claim)+1) + 1 {
		for j := range len(claim) + 1 {
			if withoutByte(name, i) == withoutByte(claim, j) {
				return true
			}
		}
	}
	return false
}

func withoutByte(text string, i int) string { return text[:i] + text[min(i+1, len(text)):] }

func checkLimit(name string, value json.RawMessage) *api.Error {
	if !slices.Contains(limitNames, name) {
		return api.Invalid("token", "has the unknown limit %.64q", name).Allow("%s", strings.Join(limitNames, ", "))
	}
	if string(value) == "null" {
		return api.Invalid("token", "has no value for the limit %s", name).Allow("a number; an omitted limit is unlimited")
	}
	return nil
}

// eachClaim checks the members of a JSON object, and refuses a repeated one. Like api.ParseLicense, it ignores the case of names.
func eachClaim(object []byte, check func(name string, value json.RawMessage) *api.Error) *api.Error {
	d := json.NewDecoder(bytes.NewReader(object))
	_, _ = d.Token() // the brace, or null
	seen := map[string]bool{}
	for d.More() {
		key, _ := d.Token() // Decode fails too
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return api.Invalid("token", "is not a JWT")
		}
		name := strings.ToLower(fmt.Sprint(key))
		if seen[name] {
			return api.Invalid("token", "has the claim %.64q twice", name)
		}
		seen[name] = true
		if err := check(name, value); err != nil {
			return err
		}
	}
	return nil
}
