package input

import (
	"encoding/base64"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// The lines around a public key as PuTTY saves it (RFC 4716).
const (
	exportBegin = "---- BEGIN SSH2 PUBLIC KEY ----"
	exportEnd   = "---- END SSH2 PUBLIC KEY ----"
)

// CheckSSHKey refuses a line that is not a complete public key in the format of authorized_keys: options, the
// algorithm, the key and a comment. The error does not quote the line, which may be a private key.
func CheckSSHKey(field, line string) *api.Error {
	const allowed = `a public key, e.g. "ssh-ed25519 AAAA... ada"`
	if IsPrivateKey(line) {
		return api.Invalid(field, "is a private key").Do("use the public key, from the file that ends in .pub")
	}
	words := strings.Fields(line)
	for i := 0; i+1 < len(words); i++ {
		blob, err := base64.StdEncoding.DecodeString(words[i+1])
		if err == nil && isComplete(words[i], blob) {
			return nil
		}
	}
	if slices.ContainsFunc(words, func(word string) bool { return keyParts(word) > 0 }) {
		return api.Invalid(field, "is a public key that is cut off or damaged").Do("copy the whole key again, as one line")
	}
	if strings.HasSuffix(line, ".pub") || strings.Contains(line, ".ssh") {
		return api.Invalid(field, "is a path, not a public key").Allow(allowed).Do("use the content of the file")
	}
	return api.Invalid(field, "is not a public key").Allow(allowed)
}

// IsPrivateKey reports whether text holds a private key of OpenSSH, OpenSSL or PuTTY.
func IsPrivateKey(text string) bool {
	return strings.Contains(text, "PRIVATE KEY--") || strings.Contains(text, "PRIVATE KEY --") ||
		strings.Contains(text, "PuTTY-User-Key-File")
}

// keyParts is the number of strings that follow the algorithm's name in a key; 0: unknown. See RFC 4253 section 6.6,
// RFC 5656 section 3.1, RFC 8709 section 4, and PROTOCOL.u2f of OpenSSH.
func keyParts(algorithm string) int {
	switch algorithm {
	case "ssh-ed25519":
		return 1
	case "ssh-rsa", "ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521", "sk-ssh-ed25519@openssh.com":
		return 2
	case "sk-ecdsa-sha2-nistp256@openssh.com":
		return 3
	case "ssh-dss":
		return 4
	}
	return 0
}

// isComplete reports whether blob is a key of the algorithm. Of an unknown algorithm only the name is compared.
func isComplete(algorithm string, blob []byte) bool {
	name, rest, ok := cutString(blob)
	if !ok || string(name) != algorithm || len(rest) == 0 {
		return false
	}
	parts := keyParts(algorithm)
	for range parts {
		var part []byte
		if part, rest, ok = cutString(rest); !ok || len(part) == 0 || algorithm == "ssh-ed25519" && len(part) != 32 {
			return false
		}
	}
	return parts == 0 || len(rest) == 0
}

// cutString takes one length-prefixed string (RFC 4251, section 5) off the front.
func cutString(b []byte) (s, rest []byte, ok bool) {
	if len(b) < 4 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-4) {
		return nil, nil, false
	}
	end := 4 + int(binary.BigEndian.Uint32(b))
	return b[4:end], b[end:], true
}

// KeyLines returns the lines of a file of public keys, with "" for comments and blank lines so that line numbers
// stay. A key in the format of RFC 4716 is converted, and takes the place of its last line.
func KeyLines(text string) []string {
	lines := strings.Split(api.UnixLines(strings.ReplaceAll(text, api.ByteOrderMark, "")), "\n")
	begin := -1
	for i, line := range lines {
		line = strings.TrimSpace(strings.ReplaceAll(line, "\t", " "))
		switch lines[i] = line; {
		case strings.HasPrefix(line, "#"):
			lines[i] = ""
		case line == exportBegin:
			begin = i
		case line == exportEnd && begin >= 0:
			if key := importKey(lines[begin+1 : i]); key != "" {
				clear(lines[begin:i])
				lines[i] = key
			}
			begin = -1
		}
	}
	return lines
}

// importKey converts the headers and body of an RFC 4716 key; "" if they hold no key.
func importKey(lines []string) string {
	var body strings.Builder
	comment, continued := "", false
	for _, line := range lines {
		name, value, isHeader := strings.Cut(line, ":")
		if !isHeader && !continued {
			body.WriteString(line)
		} else if strings.EqualFold(name, "Comment") {
			comment = strings.Trim(value, ` "\`)
		}
		continued = strings.HasSuffix(line, `\`)
	}
	blob, err := base64.StdEncoding.DecodeString(body.String())
	algorithm, _, ok := cutString(blob)
	if err != nil || !ok || keyParts(string(algorithm)) == 0 {
		return ""
	}
	return strings.TrimSpace(string(algorithm) + " " + body.String() + " " + comment)
}

// splitKeyFiles replaces each item that is the content of a whole file by the keys in it.
func splitKeyFiles(items []string) []string {
	out := items[:0:0]
	for _, item := range items {
		if !strings.ContainsAny(item, "\r\n\t") || IsPrivateKey(item) {
			out = append(out, item)
			continue
		}
		keys := slices.DeleteFunc(KeyLines(item), func(line string) bool { return line == "" })
		if len(keys) == 0 {
			keys = []string{""} // for Check to refuse
		}
		out = append(out, keys...)
	}
	return out
}
