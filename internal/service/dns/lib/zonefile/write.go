package zonefile

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
)

// Comments that Read understands, and that other programs ignore. Old exports contain them, so they must not change.
const (
	exportMark    = "; Exported by debvisor"
	automaticMark = "; debvisor:automatic"
	hiddenMark    = "; debvisor:hidden "
)

// Write writes an unsigned zone file, from which another server gives the same answers. Generated records are marked with a comment,
// and the records that a hosted subzone hides are comments.
func Write(to io.Writer, content *api.DNSContent, defaultTTL time.Duration) error {
	w := bufio.NewWriter(to) // keeps the first error for Flush
	fmt.Fprintf(w, "%s\n$ORIGIN %s.\n$TTL %d\n", exportMark, content.Domain, seconds(defaultTTL))
	for _, set := range content.Sets {
		if code, _ := dnstext.TypeCode(set.Type); isSigningType(code) {
			continue
		}
		comment := ""
		if isAutomatic(set) {
			comment = " " + strings.TrimSpace(automaticMark+" "+set.Kind+" "+set.Name)
		}
		writeSet(w, content.Domain, set, "", comment)
	}
	if len(content.Hidden) > 0 {
		fmt.Fprintln(w, "\n; These records are stored, but a hosted subzone answers for their names.")
	}
	for _, set := range content.Hidden {
		writeSet(w, content.Domain, set, hiddenMark, "")
	}
	return w.Flush()
}

func writeSet(w io.Writer, domain string, set api.DNSSet, prefix, suffix string) {
	for _, value := range dnstext.Canonical(domain, set.Type, set.Values) {
		fmt.Fprintf(w, "%s%s.\t%d\tIN\t%s\t%s%s\n", prefix, api.DNSName(set.Host, domain), set.TTL, set.Type, value, suffix)
	}
}

// isAutomatic reports whether a set comes from a VM, a forward or a hosted subzone.
func isAutomatic(set api.DNSSet) bool {
	return set.Kind != api.KindDNSRecord && (set.Kind != api.KindDNSZone || set.Host != api.DNSApex)
}

func seconds(d time.Duration) uint32 { return uint32(d / time.Second) }

func duration(seconds uint32) time.Duration { return time.Duration(seconds) * time.Second }
