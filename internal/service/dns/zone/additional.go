package zone

import (
	"bytes"
	"slices"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/internal/service/dns/wire"
)

// addAddresses adds the addresses of the hosts that a set names. Glue below a delegation comes first, and must fit (RFC 9471).
func (r *Responder) addAddresses(s *set) {
	offset, ok := targetOffset(s.recordType)
	if !ok {
		return
	}
	referral := s.recordType == dns.TypeNS && s.keyBytes > 0
	owner := r.ownerOf(s)
	for _, required := range [...]bool{true, false} {
		for rest := r.table.data(s); len(rest) > 0 && !r.out.Full(); {
			data, next, _ := wire.CutField(rest)
			rest = next
			target := data[min(offset, len(data)):]
			target = target[:wire.NameLength(target)]
			if wire.Within(target, r.table.apex) && required == (referral && wire.Within(target, owner)) {
				r.addTarget(target, s.recordType, required)
			}
		}
	}
}

// targetOffset locates the host name in the data of the types whose answers come with addresses.
func targetOffset(recordType uint16) (offset int, ok bool) {
	switch recordType {
	case dns.TypeNS:
		return 0, true
	case dns.TypeMX, dns.TypeSVCB, dns.TypeHTTPS:
		return 2, true
	case dns.TypeSRV:
		return 6, true
	}
	return 0, false
}

func (r *Responder) addTarget(target []byte, from uint16, required bool) {
	repeated := slices.ContainsFunc(r.targets, func(name []byte) bool { return bytes.Equal(name, target) })
	if repeated || !required && len(r.targets) >= targetsMax {
		return
	}
	r.targets = append(r.targets, target)
	sets := r.setsFor(r.table.appendKey(r.key[:0], target))
	for i := range sets {
		s := &sets[i]
		binding := s.recordType == from && (from == dns.TypeSVCB || from == dns.TypeHTTPS) // RFC 9460, section 4.1
		if s.recordType != dns.TypeA && s.recordType != dns.TypeAAAA && !binding {
			continue
		}
		before := r.out.Mark()
		r.write(wire.Additional, target, s, s.ttl)
		if r.out.Full() && !required {
			r.out.Undo(before)
		}
	}
}

// setsFor returns the sets of a name or of its wildcard, also below a delegation.
func (r *Responder) setsFor(key []byte) node {
	sets, exists := r.table.find(key)
	if exists {
		return sets
	}
	for !exists {
		key = parentKey(key)
		_, exists = r.table.find(key)
	}
	sets, _ = r.table.find(r.wildcardBelow(key))
	return sets
}
