package zonefile_test

import (
	"net"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/internal/service/dns/lib/zonefile"
)

const secret = "//8gdGVzdCBrZXk="

var keyFiles = []string{
	"Xfr:" + secret + "\r\n",
	"hmac-sha512:xfr.:" + secret,
	"key \"xfr\" {\n\talgorithm hmac-sha256;\n\tsecret \"" + secret + "\";\n};\n",
	"# hmac-sha384:xfr:" + secret + "\nkey:\n  - id: xfr\n    algorithm: hmac-sha384\n    secret: " + secret,
}

// primary sends each record in a message of its own to the holder of the key.
func primary(t *testing.T, signs bool, records ...string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &dns.Server{Listener: listener, TsigSecret: map[string]string{"xfr.": secret}}
	server.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		defer func() { _ = w.Close() }()
		if query.IsTsig() == nil || w.TsigStatus() != nil {
			_ = w.WriteMsg(new(dns.Msg).SetRcode(query, dns.RcodeRefused))
			return
		}
		if !signs {
			query.Extra = nil
		}
		messages := make(chan *dns.Envelope, len(records))
		for _, text := range records {
			rr, _ := dns.NewRR(text)
			messages <- &dns.Envelope{RR: []dns.RR{rr}}
		}
		close(messages)
		_ = new(dns.Transfer).Out(w, query, messages)
	})
	go func() { _ = server.ActivateAndServe() }()
	t.Cleanup(func() { _ = server.Shutdown() })
	return listener.Addr().String()
}

func TestTransfer(t *testing.T) {
	records := []string{"example.com." + soa, "WWW.example.com. 60 A 192.0.2.1", "example.com." + soa}
	server := primary(t, true, records...)
	var key *zonefile.Key
	_, err := zonefile.Transfer(t.Context(), server, "example.com", nil)
	if err == nil || !strings.Contains(err.Error(), "REFUSED") {
		t.Errorf("without a key: %v", err)
	}
	for _, text := range keyFiles {
		key, err = zonefile.ParseKey(text)
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		z, err := zonefile.Transfer(t.Context(), server, "example.com", key)
		if err != nil || summary(z) != "www 60 A 192.0.2.1" {
			t.Errorf("%q: %+v, %v", text, z, err)
		}
	}
	for name, server := range map[string]string{"incomplete": primary(t, true, records[:2]...), "unsigned": primary(t, false, records...)} {
		if _, err := zonefile.Transfer(t.Context(), server, "example.com", key); err == nil {
			t.Errorf("an %s transfer was accepted", name)
		}
	}
}

func FuzzParseKey(f *testing.F) {
	for _, text := range append([]string{secret, secret + ":a:YQ==", keyFiles[2] + keyFiles[2]}, keyFiles...) {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := zonefile.ParseKey(text); err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("the error shows the secret: %v", err)
		}
	})
}
