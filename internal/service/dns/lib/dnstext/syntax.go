package dnstext

import (
	"errors"
	"strings"
)

// genericMark starts record data in the generic form of RFC 3597.
const genericMark = `\#`

// syntax describes the fields of a type. The library accepts values with missing fields, so they are counted here.
type syntax struct {
	least, most int   // number of fields; most is 0 if there is no limit
	names       []int // positions of domain names
	form        string
}

var syntaxes = map[string]syntax{
	"A":          {1, 1, nil, "an IPv4 address, e.g. 192.0.2.10"},
	"AAAA":       {1, 1, nil, "an IPv6 address, e.g. 2001:db8::10"},
	"AFSDB":      {2, 2, []int{1}, "SUBTYPE HOST"},
	"APL":        {1, 0, nil, "FAMILY:NETWORK, e.g. 1:192.0.2.0/24"},
	"CAA":        {3, 3, nil, `FLAGS TAG VALUE, e.g. 0 issue "letsencrypt.org"`},
	"CERT":       {4, 0, nil, "TYPE KEY-TAG ALGORITHM BASE64"},
	"CNAME":      {1, 1, []int{0}, "a host name, e.g. www.example.com."},
	"CSYNC":      {2, 0, nil, "SERIAL FLAGS TYPE..."},
	"DHCID":      {1, 0, nil, "data in base64"},
	"DNAME":      {1, 1, []int{0}, "a domain, e.g. example.net."},
	"DS":         {4, 0, nil, "KEY-TAG ALGORITHM DIGEST-TYPE DIGEST"},
	"EUI48":      {1, 1, nil, "e.g. 00-00-5e-00-53-2a"},
	"EUI64":      {1, 1, nil, "e.g. 00-00-5e-ef-10-00-00-2a"},
	"HINFO":      {2, 2, nil, `"CPU" "OS"`},
	"HTTPS":      {2, 0, []int{1}, "PRIORITY TARGET KEY=VALUE..., e.g. 1 . alpn=h2"},
	"IPSECKEY":   {4, 0, []int{3}, "PRECEDENCE GATEWAY-TYPE ALGORITHM GATEWAY BASE64"},
	"KEY":        {3, 0, nil, "FLAGS PROTOCOL ALGORITHM BASE64"},
	"KX":         {2, 2, []int{1}, "PRIORITY HOST"},
	"LOC":        {5, 12, nil, "LATITUDE LONGITUDE ALTITUDE, e.g. 52 22 23 N 4 53 32 E 2m"},
	"MX":         {2, 2, []int{1}, "PRIORITY HOST, e.g. 10 mail.example.com."},
	"NAPTR":      {6, 6, []int{5}, `ORDER PREFERENCE "FLAGS" "SERVICE" "REGEXP" REPLACEMENT`},
	"NS":         {1, 1, []int{0}, "a host name, e.g. ns1.example.com."},
	"OPENPGPKEY": {1, 0, nil, "a key in base64"},
	"PTR":        {1, 1, []int{0}, "a host name, e.g. www.example.com."},
	"RP":         {2, 2, []int{0, 1}, "MAILBOX TXT-NAME"},
	"SMIMEA":     {4, 0, nil, "USAGE SELECTOR MATCHING-TYPE HEX"},
	"SOA":        {7, 7, []int{0, 1}, "PRIMARY CONTACT SERIAL REFRESH RETRY EXPIRE MINIMUM"},
	"SPF":        {1, 0, nil, "plain text, or strings in double quotes"},
	"SRV":        {4, 4, []int{3}, "PRIORITY WEIGHT PORT HOST, e.g. 10 5 5060 sip.example.com."},
	"SSHFP":      {3, 0, nil, "ALGORITHM FINGERPRINT-TYPE HEX"},
	"SVCB":       {2, 0, []int{1}, "PRIORITY TARGET KEY=VALUE..., e.g. 1 . alpn=h2"},
	"TLSA":       {4, 0, nil, "USAGE SELECTOR MATCHING-TYPE HEX"},
	"TXT":        {1, 0, nil, "plain text, or strings in double quotes"},
	"URI":        {3, 3, nil, `PRIORITY WEIGHT "URI"`},
}

// Form describes the values of a type, for an error message.
func Form(recordType string) string {
	if s, ok := syntaxes[recordType]; ok {
		return s.form
	}
	return `\# LENGTH HEX, e.g. \# 2 abcd`
}

// nameFields lists the positions of the domain names among the fields of a value.
func nameFields(recordType string, fields []string) []int {
	s := syntaxes[recordType]
	if len(fields) < max(s.least, 1) || fields[0] == genericMark || recordType == "IPSECKEY" && fields[1] != "3" {
		return nil
	}
	return s.names
}

// Fields splits a value at white space. Quotes and escapes stay in the fields.
func Fields(value string) (fields []string, err error) {
	for {
		value = strings.TrimLeft(value, " \t")
		if value == "" {
			return fields, nil
		}
		n, err := FieldLength(value)
		if err != nil {
			return nil, err
		}
		if n == 0 {
			return nil, errors.New("a semicolon or parenthesis must be in double quotes")
		}
		fields = append(fields, value[:n])
		value = value[n:]
	}
}

// FieldLength measures the field at the start of a line. It ends at a closing quote, or before unquoted white space, ";", "(" or ")".
func FieldLength(line string) (int, error) {
	quoted := false
	for i := 0; i < len(line); {
		b, size := nextByte(line[i:])
		switch {
		case size == 0:
			return 0, errors.New(`a backslash must be followed by a character or by three digits up to 255`)
		case size < 4 && b < ' ' && b != '\t':
			return 0, errors.New("a line break or control character is not allowed")
		case size > 1:
		case b == '"' && quoted:
			return i + 1, nil
		case b == '"':
			quoted = true
		case !quoted && strings.IndexByte(" \t;()", b) >= 0:
			return i, nil
		}
		i += size
	}
	if quoted {
		return 0, errors.New("a closing quote is missing")
	}
	return len(line), nil
}
