// Package dnstext converts between the stored text of DNS records and the records of github.com/miekg/dns.
package dnstext

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
)

// Parse returns one record for each value of a set. Relative names and @ are resolved against the domain, and all names are in
// lower case. Every record can be packed. Two spellings of one value, such as a relative and an absolute name, give equal records.
func Parse(domain string, set api.DNSSet) ([]dns.RR, error) {
	records := make([]dns.RR, 0, len(set.Values))
	owner := api.DNSName(set.Host, domain) + "."
	for _, value := range set.Values {
		rr, err := ParseValue(domain, set.Type, value)
		if err != nil {
			return nil, err
		}
		rr.Header().Name = owner
		rr.Header().Ttl = set.TTL
		records = append(records, rr)
	}
	return records, nil
}

// ParseValue is Parse for one value. The owner of the record is the root, and its TTL is 0.
func ParseValue(origin, recordType, value string) (dns.RR, error) {
	code, ok := TypeCode(recordType)
	if !ok {
		return nil, fmt.Errorf("%.32q is not a record type", recordType)
	}
	rr, err := parseValue(origin, code, value)
	if err != nil {
		return nil, fmt.Errorf("%.60q is not valid for type %s: %w", value, recordType, err)
	}
	return rr, nil
}

// Value returns the stored form of a record's data, with absolute names. Records with the same data have the same value.
func Value(rr dns.RR) string {
	recordType := Type(rr.Header().Rrtype)
	generic, isGeneric := rr.(*dns.RFC3597)
	if !isGeneric && strings.HasPrefix(recordType, "TYPE") {
		generic = new(dns.RFC3597)
		isGeneric = generic.ToRFC3597(rr) == nil
	}
	if isGeneric {
		return strings.TrimSpace(fmt.Sprintf("%s %d %s", genericMark, len(generic.Rdata)/2, strings.ToLower(generic.Rdata)))
	}
	text := strings.TrimPrefix(rr.String(), rr.Header().String())
	fields, err := Fields(text)
	if err != nil {
		return text
	}
	for _, i := range nameFields(recordType, fields) {
		fields[i] = Name(fields[i]) + "."
	}
	text = strings.Join(fields, " ")
	if recordType == "TLSA" || recordType == "SMIMEA" {
		return strings.ToLower(text)
	}
	return text
}

// ReceivedValue is Value for a record from a message. The library unpacks two fields without the escapes that it otherwise expects.
func ReceivedValue(rr dns.RR) string {
	rr = dns.Copy(rr)
	switch rr := rr.(type) {
	case *dns.CAA:
		rr.Value = strings.ReplaceAll(rr.Value, `\`, `\\`)
	case *dns.URI:
		rr.Target = strings.ReplaceAll(rr.Target, `\`, `\\`)
	}
	return Value(rr)
}

func parseValue(origin string, code uint16, value string) (dns.RR, error) {
	if (code == dns.TypeA || code == dns.TypeAAAA) && !strings.HasPrefix(value, genericMark) {
		return parseAddress(code, strings.Trim(value, " \t"))
	}
	fields, err := Fields(value)
	if err != nil {
		return nil, err
	}
	if len(fields) == 0 {
		return nil, errors.New("the value is empty")
	}
	if fields[0] == genericMark {
		return parseGeneric(code, fields)
	}
	if err := prepareFields(origin, Type(code), fields); err != nil {
		return nil, err
	}
	return parseFields(code, fields)
}

func parseAddress(code uint16, value string) (dns.RR, error) {
	header := dns.RR_Header{Name: ".", Rrtype: code, Class: dns.ClassINET}
	address, err := netip.ParseAddr(value)
	switch {
	case err != nil || address.Zone() != "":
		return nil, errors.New("it is not an IP address")
	case code == dns.TypeA && address.Is4():
		return &dns.A{Hdr: header, A: address.AsSlice()}, nil
	case code == dns.TypeA:
		return nil, errors.New("an IPv6 address needs type AAAA")
	case address.Is4():
		return nil, errors.New("an IPv4 address needs type A")
	}
	return &dns.AAAA{Hdr: header, AAAA: address.AsSlice()}, nil
}

// parseGeneric sends a named type through its own text form, because the library accepts truncated data.
func parseGeneric(code uint16, fields []string) (dns.RR, error) {
	rr, err := parseFields(code, fields)
	if err != nil {
		return nil, err
	}
	if value := Value(rr); !strings.HasPrefix(value, genericMark) {
		return parseValue("", code, value)
	}
	return rr, nil
}

// prepareFields counts the fields, resolves their names, and adds the quotes that only the library requires.
func prepareFields(origin, recordType string, fields []string) error {
	s := syntaxes[recordType]
	if len(fields) < s.least {
		return errors.New("a field is missing")
	}
	if s.most > 0 && len(fields) > s.most {
		return errors.New("it has too many fields")
	}
	for _, i := range nameFields(recordType, fields) {
		name := Absolute(fields[i], origin)
		if _, ok := dns.IsDomainName(name + "."); !ok || !isASCII(name) || api.DNSNameBytes(name) > api.DNSNameBytesMax {
			return fmt.Errorf("the name is malformed, or has more than %d characters with its domain", api.DNSNameBytesMax)
		}
		if strings.ContainsAny(fields[i], `",:`) && !strings.Contains(fields[i], `\`) {
			return errors.New("a name cannot be a URL or a list, or have a port or quotes")
		}
		fields[i] = name + "."
	}
	for i := 2; recordType == "NAPTR" && i <= 4; i++ {
		if !strings.HasSuffix(fields[i], `"`) {
			fields[i] = `"` + fields[i] + `"`
		}
	}
	return nil
}

// parseFields gives the library one line. Fields has refused everything that could end it.
func parseFields(code uint16, fields []string) (dns.RR, error) {
	line := fmt.Sprintf(". 0 IN TYPE%d %s\n", code, strings.Join(fields, " "))
	parser := dns.NewZoneParser(strings.NewReader(line), ".", "")
	rr, ok := parser.Next()
	if !ok {
		reason, _, _ := strings.Cut(strings.TrimPrefix(fmt.Sprint(parser.Err()), "dns: "), `: "`)
		return nil, errors.New(reason)
	}
	wire := make([]byte, dns.Len(rr)+1)
	n, err := dns.PackRR(rr, wire, 0, nil, false)
	if err == nil {
		_, _, err = dns.UnpackRR(wire[:n], 0)
	}
	if err != nil {
		return nil, errors.New(strings.TrimPrefix(err.Error(), "dns: "))
	}
	return rr, checkData(rr)
}

// Sizes of digests in hex digits, by digest type.
var (
	dsDigits    = map[uint8]int{dns.SHA1: 40, dns.SHA256: 64, dns.SHA384: 96}
	sshfpDigits = map[uint8]int{1: 40, 2: 64}
)

// checkData refuses data that the library packs, but that other servers and resolvers treat as a malformed message.
func checkData(rr dns.RR) error {
	switch rr := rr.(type) {
	case *dns.DS:
		return checkDigest(rr.Digest, dsDigits[rr.DigestType])
	case *dns.SSHFP:
		return checkDigest(rr.FingerPrint, sshfpDigits[rr.Type])
	case *dns.CAA:
		if rr.Tag == "" || !isASCII(rr.Tag) || strings.Trim(strings.ToLower(rr.Tag), "abcdefghijklmnopqrstuvwxyz0123456789") != "" {
			return errors.New("the tag may only have letters and digits")
		}
	}
	return nil
}

func checkDigest(digest string, digits int) error {
	if digits != 0 && len(digest) != digits {
		return fmt.Errorf("the digest has %d hex digits instead of %d", len(digest), digits)
	}
	return nil
}
