package server

import (
	"os"
	"runtime"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/wire"
	"github.com/debvisor/debvisor/internal/service/dns/zone"
)

// Limits of transfers. The first is for each zone, so that the slow secondaries of one tenant do not block those of another.
const (
	ZoneTransfersMax     = api.DNSSecondariesMax
	transferTimeout      = 10 * time.Minute
	transferMessageBytes = 16 << 10 // as far as compression pointers reach; a larger record gets its own message
)

// admitTransfer answers IXFR with the SOA record alone if the client is current or must retry over TCP, and otherwise with the
// whole zone (RFC 1995).
func (h *handler) admitTransfer(z *served) outcome {
	r := &h.request
	incremental := r.Type == dns.TypeIXFR
	allowed := h.signer != nil && h.signer.key.Transfer || contains(z.AllowTransfer, h.client.Addr())
	switch {
	case !incremental && h.transport == overUDP:
		return h.fail(z, dns.RcodeNotImplemented)
	case !allowed:
		return h.fail(z, dns.RcodeRefused)
	case incremental && !r.HasSerial:
		return h.fail(z, dns.RcodeFormatError)
	case !z.available(h.now):
		return h.fail(z, dns.RcodeServerFailure)
	case incremental && (h.transport == overUDP || !api.DNSSerialAfter(z.Table.Serial(), r.Serial)):
		h.start()
		h.addRecord(z.Table.SOA())
		if h.out.Full() {
			h.out.Truncate()
		}
		return h.respond(z, dns.RcodeSuccess)
	}
	return outcome{transfer: z}
}

// transfer sends a whole zone (RFC 5936). It occupies a worker except while it sends.
func (h *handler) transfer(z *served, send func(message []byte) error) error {
	if !z.transfers.acquire(ZoneTransfersMax) {
		return send(h.fail(z, dns.RcodeServerFailure).response)
	}
	defer z.transfers.release()
	z.counters[overTCP][dns.RcodeSuccess].Add(1)
	h.server.workers <- struct{}{}
	defer func() { <-h.server.workers }()
	deadline := h.now.Add(transferTimeout)
	h.start()
	for record := range z.Table.Records() {
		if len(h.out.Bytes())+len(record.Data) > transferMessageBytes {
			if err := h.flush(send, deadline); err != nil {
				return err
			}
		}
		h.addRecord(record)
	}
	h.addRecord(z.Table.SOA())
	return h.flush(send, deadline)
}

func (h *handler) addRecord(record zone.Record) {
	h.out.SetFlags(wire.FlagAA)
	h.out.Record(wire.Answer, record.Owner, record.Type, record.TTL, record.Data)
}

// flush sends the current message of a transfer, and starts the next one.
func (h *handler) flush(send func(message []byte) error, deadline time.Time) error {
	h.now = h.server.config.Now()
	if h.now.After(deadline) {
		return os.ErrDeadlineExceeded
	}
	message := h.finish(dns.RcodeSuccess)
	<-h.server.workers
	defer func() { h.server.workers <- struct{}{} }()
	runtime.Gosched()
	err := send(message)
	h.start()
	return err
}
