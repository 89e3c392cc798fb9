package update

import (
	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
	"github.com/debvisor/debvisor/internal/service/dns/server"
)

// request is an UPDATE message with a signature.
type request struct {
	message  dns.Msg
	domain   string
	keyName  string
	verified *server.Request // nil until the signature is checked
}

// parse returns either a request, or the response to any other message.
func parse(raw []byte) (_ *request, response []byte) {
	r := &request{}
	m := &r.message
	err := m.Unpack(raw)
	if err != nil || m.Opcode != dns.OpcodeUpdate || len(m.Question) != 1 || m.Question[0].Qtype != dns.TypeSOA {
		return nil, r.unsignedResponse(dns.RcodeFormatError)
	}
	if m.IsTsig() == nil || m.Question[0].Qclass != dns.ClassINET {
		return nil, r.unsignedResponse(dns.RcodeRefused)
	}
	r.domain = dnstext.Name(m.Question[0].Name)
	r.keyName = dnstext.Name(m.IsTsig().Hdr.Name)
	return r, nil
}

func (r *request) unsignedResponse(rcode int) []byte {
	packed, _ := new(dns.Msg).SetRcode(&r.message, rcode).Pack() // nil becomes SERVFAIL
	return packed
}

// lookup finds the zone and its key. The secret is nil if either is missing.
func (r *request) lookup(view *fsm.View) (*api.DNSZone, *api.TSIGKey, *api.Secret) {
	z := fsm.DNSZoneOf(view, r.domain)
	if z == nil || z.Key(r.keyName) == nil {
		return nil, nil, nil
	}
	key := z.Key(r.keyName)
	return z, key, fsm.FindPresentSecret(view, api.Key(z.Tenant, key.Secret))
}
