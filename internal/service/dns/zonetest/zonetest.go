// Package zonetest builds zones for tests.
package zonetest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/zone"
)

// Serial is the serial of every zone from Content.
const Serial = 7

// Content returns a zone with SOA and NS records, and one record for each line of the form "HOST TYPE VALUE".
func Content(domain string, lines ...string) *api.DNSContent {
	content := &api.DNSContent{Domain: domain, Serial: Serial}
	positions := map[[2]string]int{}
	for _, line := range slices.Concat([]string{"@ SOA ns hostmaster 7 3600 600 86400 60", "@ NS ns"}, lines) {
		fields := strings.SplitN(line, " ", 3)
		at, known := positions[[2]string(fields)]
		if !known {
			at = len(content.Sets)
			positions[[2]string(fields)] = at
			content.Sets = append(content.Sets, api.DNSSet{Host: fields[0], Type: fields[1], TTL: 300})
		}
		content.Sets[at].Values = append(content.Sets[at].Values, fields[2])
	}
	return content
}

// Sign adds a DNSKEY record for each seed to a zone, and returns the keys. Without seeds, it returns nil.
func Sign(t testing.TB, content *api.DNSContent, at time.Time, seeds ...string) *zone.Signing {
	t.Helper()
	if len(seeds) == 0 {
		return nil
	}
	signing := &zone.Signing{At: at}
	set := api.DNSSet{Host: api.DNSApex, Type: "DNSKEY", TTL: 300}
	for _, seed := range seeds {
		scalar := sha256.Sum256([]byte(seed))
		key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar[:])
		Check(t, err)
		point, err := key.PublicKey.Bytes()
		Check(t, err)
		public := api.DNSSigningKey{PublicKey: point[1:]}
		signing.Keys = append(signing.Keys, key)
		set.Values = append(set.Values, public.DNSKEY())
	}
	content.Sets = append(content.Sets, set)
	return signing
}

// Compile compiles a zone that must have no problems.
func Compile(t testing.TB, content *api.DNSContent, signing *zone.Signing, previous *zone.Table) *zone.Table {
	t.Helper()
	table, err := zone.Compile(content, signing, previous)
	Check(t, err)
	if problems := table.Problems(); len(problems) > 0 {
		t.Fatal(problems)
	}
	return table
}

// Check ends the test at an error.
func Check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
