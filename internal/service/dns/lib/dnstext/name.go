package dnstext

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/miekg/dns"
	"golang.org/x/net/idna"

	"github.com/debvisor/debvisor/api"
)

// Name returns the stored form of a name: lower case, Punycode, \DDD for unusual bytes, and no final dot. The root is empty.
// A name with a broken escape or an invalid international label is returned unchanged, so that validation refuses it.
func Name(presentation string) string {
	if strings.Trim(presentation, api.DNSNameChars+".") == "" {
		return strings.TrimSuffix(presentation, ".")
	}
	text := punycode(presentation)
	if !isASCII(text) {
		return presentation
	}
	var name []byte
	for text != "" {
		b, size := nextByte(text)
		if b >= 'A' && b <= 'Z' {
			b += 'a' - 'A'
		}
		switch {
		case size == 0:
			return presentation
		case b == '.' && size == 1, strings.IndexByte(api.DNSNameChars, b) >= 0:
			name = append(name, b)
		default:
			name = fmt.Appendf(name, `\%03d`, b)
		}
		text = text[size:]
	}
	return strings.TrimSuffix(string(name), ".")
}

// Absolute resolves a name as a zone file does, and returns its stored form. origin is in stored form.
func Absolute(presentation, origin string) string {
	switch {
	case presentation == api.DNSApex:
		return origin
	case origin == "" || isAbsolute(presentation):
		return Name(presentation)
	}
	return Name(presentation) + "." + origin
}

// Type returns the stored name of a type, e.g. MX or TYPE65280.
func Type(code uint16) string {
	unnamed := code >= 66 && code <= 98 || code > dns.TypeCAA // as in api.DNSRecord, whatever the library knows
	if name := dns.TypeToString[code]; name != "" && code != 0 && !unnamed {
		return name
	}
	return "TYPE" + strconv.Itoa(int(code))
}

// TypeCode is the reverse of Type. It ignores case.
func TypeCode(name string) (code uint16, ok bool) {
	name = strings.ToUpper(name)
	if number, generic := strings.CutPrefix(name, "TYPE"); generic {
		n, err := strconv.ParseUint(number, 10, 16)
		return uint16(n), err == nil
	}
	code, ok = dns.StringToType[name]
	return code, ok
}

// Unqualified lists the names in a value that have no final dot, and are therefore relative to the zone. It omits @.
func Unqualified(recordType, value string) (names []string) {
	fields, _ := Fields(value)
	for _, i := range nameFields(recordType, fields) {
		if fields[i] != api.DNSApex && !isAbsolute(fields[i]) {
			names = append(names, fields[i])
		}
	}
	return names
}

// Mailbox converts the contact of an SOA record to an email address.
func Mailbox(presentation string) string {
	mailbox, domain, _ := strings.Cut(Name(presentation), ".")
	mailbox = strings.NewReplacer(`\046`, ".", `\043`, "+", `\061`, "=").Replace(mailbox)
	return strings.TrimSuffix(mailbox+"@"+domain, "@")
}

func isAbsolute(presentation string) bool { return dns.IsFqdn(punycode(presentation)) }

// punycode converts label by label, because IDNA refuses labels such as _sip and *.
func punycode(name string) string {
	if isASCII(name) || !utf8.ValidString(name) {
		return name
	}
	labels := strings.Split(name, ".")
	for i, label := range labels {
		if isASCII(label) {
			continue
		}
		converted, err := idna.Lookup.ToASCII(label)
		if err != nil || converted == "" {
			return name
		}
		labels[i] = converted
	}
	return strings.Join(labels, ".")
}

func isASCII(text string) bool {
	return !slices.ContainsFunc([]byte(text), func(b byte) bool { return b >= utf8.RuneSelf })
}

// nextByte decodes the first byte or escape of a text that is not empty. size is 0 for a broken escape.
func nextByte(text string) (b byte, size int) {
	switch {
	case text[0] != '\\':
		return text[0], 1
	case len(text) > 1 && (text[1] < '0' || text[1] > '9'):
		return text[1], 2
	case len(text) < 4:
		return 0, 0
	}
	n, err := strconv.ParseUint(text[1:4], 10, 8)
	if err != nil {
		return 0, 0
	}
	return byte(n), 4
}
