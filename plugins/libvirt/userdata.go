package libvirt

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// How cloud-init merges a cloud-config part into the parts before it (the header Merge-Type).
const (
	mergeReplace = "dict(replace)+list()+str()"
	mergeMissing = "dict(no_replace)+list()+str()"
	mergeAppend  = "dict(no_replace,recurse_list)+list(append)+str()"
)

// generatedPart is a cloud-config that follows the user's own user-data.
type generatedPart struct {
	merge  string
	config any
}

// combineUserData returns the user-data file for a seed with user-data of its own. Alone, that is the file. With
// other settings it is the first part of a multipart file, and the generated parts come last: the later part
// decides how it is merged, and by default it would replace the lists of the earlier one.
func combineUserData(seed *api.CloudInit, generated userData) ([]byte, error) {
	parts := generatedParts(seed, generated)
	if len(parts) == 0 || seed.UserDataType != "" {
		return []byte(seed.UserData), nil
	}
	sum := sha256.Sum256([]byte(seed.UserData))
	boundary := fmt.Sprintf("debvisor-%x", sum[:16]) // which the user's text cannot contain
	out := fmt.Appendf(nil, "Content-Type: multipart/mixed; boundary=%q\nMIME-Version: 1.0\n\n--%s\n", boundary, boundary)
	if api.UserDataFormat(seed.UserData) == api.UserDataMIME {
		out = append(out, seed.UserData...) // it brings its own headers
	} else {
		// cloud-init detects the format of plain text from its first line.
		out = appendPart(out, "Content-Type: text/plain; charset=utf-8", []byte(seed.UserData))
	}
	for _, part := range parts {
		text, err := cloudConfig(part.config)
		if err != nil {
			return nil, err
		}
		out = fmt.Appendf(out, "\n--%s\n", boundary)
		out = appendPart(out, "Content-Type: text/cloud-config; charset=utf-8\nMerge-Type: "+part.merge, text)
	}
	return fmt.Appendf(out, "\n--%s--\n", boundary), nil
}

func generatedParts(seed *api.CloudInit, lists userData) []generatedPart {
	var parts []generatedPart
	if seed.Hostname != "" { // the VM's name is only a default, and is in meta-data
		parts = append(parts, generatedPart{mergeReplace, userData{Hostname: seed.Hostname}})
	}
	if len(seed.Users) > 0 {
		// User-data without a list of users configures the image's default user, which a list would drop.
		parts = append(parts, generatedPart{mergeMissing, map[string][]string{"users": {"default"}}})
	}
	for _, u := range seed.Users {
		if u.PasswordHash != "" { // if it is the default user, the image's lock_passwd wins over ours
			lists.RunCmd = slices.Insert(lists.RunCmd, 0, []string{"passwd", "-u", u.Name})
		}
	}
	if lists.Hostname = ""; len(lists.Users)+len(lists.Packages)+len(lists.WriteFiles)+len(lists.RunCmd) > 0 {
		parts = append(parts, generatedPart{mergeAppend, lists})
	}
	return parts
}

// appendPart appends a MIME part in base64, the only encoding in which cloud-init keeps every byte.
func appendPart(out []byte, headers string, content []byte) []byte {
	const lineBytes = 57 // 76 characters (RFC 2045, section 6.8)
	out = append(out, headers+"\nContent-Transfer-Encoding: base64\n\n"...)
	for line := range slices.Chunk(content, lineBytes) {
		out = append(base64.StdEncoding.AppendEncode(out, line), '\n')
	}
	return out
}

func cloudConfig(config any) ([]byte, error) {
	text, err := yaml.Marshal(config)
	if err != nil {
		return nil, fmt.Errorf("encode user-data: %w", err)
	}
	return append([]byte("#cloud-config\n"), text...), nil
}

// numericMAC is an unquoted MAC address that YAML 1.1 reads as a number in base 60.
var numericMAC = lazy.Regexp(`(\bmac_?address: +)([1-9]\d(?::[0-5]\d){5})\b`)

// networkConfig returns the user's document as it is: cloud-init reads YAML 1.1, in which "no" is false, and an
// encoder would quote it. Only what cloud-init could not read is rewritten: a MAC address that looks like a number
// gets quotes, and tabs between values and further documents are dropped.
func networkConfig(text string) ([]byte, error) {
	d := yaml.NewDecoder(strings.NewReader(text))
	var document yaml.Node
	if err := d.Decode(&document); err != nil && !errors.Is(err, io.EOF) {
		return nil, api.Invalid("cloud_init.network", "is not YAML: %v", err).Allow("a cloud-init network-config document")
	}
	out := []byte(text)
	if more := !errors.Is(d.Decode(new(yaml.Node)), io.EOF); more || bytes.ContainsRune(out, '\t') {
		var err error
		if out, err = yaml.Marshal(&document); err != nil { // a node keeps the quoting of its values
			return nil, fmt.Errorf("encode network-config: %w", err)
		}
	}
	return numericMAC().ReplaceAll(out, []byte(`$1"$2"`)), nil
}
