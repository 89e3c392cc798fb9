package server

import (
	"encoding/binary"
	"net/netip"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	batchMax        = 32
	requestBytesMax = 4096 // a longer datagram is cut off, and gets FORMERR
	controlBytesMax = 128
)

// messageHeader is the kernel's struct mmsghdr.
type messageHeader struct {
	unix.Msghdr
	length uint32
}

// datagram has the buffers of one request and its response.
type datagram struct {
	address  [unix.SizeofSockaddrInet6]byte
	control  [controlBytesMax]byte
	request  [requestBytesMax]byte
	response []byte
	in, out  unix.Iovec
}

// batch receives and sends datagrams with raw system calls, which cannot block on a socket of package net. An ordinary call wakes
// the runtime's monitor thread, and that costs several times as much as an answer.
type batch struct {
	conn             syscall.RawConn
	datagrams        [batchMax]datagram
	received, queued [batchMax]messageHeader
	untouched        int // headers at the end of received that need no reset
	responses        int
}

// receive waits for requests, and returns their number.
func (b *batch) receive() (int, error) {
	for i := range batchMax - b.untouched {
		d := &b.datagrams[i]
		b.received[i] = newHeader(d.address[:], &d.in, d.request[:], d.control[:])
	}
	n, err := transferDatagrams(b.conn.Read, unix.SYS_RECVMMSG, b.received[:])
	b.untouched = batchMax - n
	return n, err
}

// request returns a received message with its control message. Both are valid until the next receive.
func (b *batch) request(i int) (message, control []byte, client netip.AddrPort) {
	d := &b.datagrams[i]
	header := &b.received[i]
	address := netip.AddrFrom4([4]byte(d.address[4:])) // struct sockaddr_in
	if header.Namelen == unix.SizeofSockaddrInet6 {
		address = netip.AddrFrom16([16]byte(d.address[8:]))
		if scope := binary.NativeEndian.Uint32(d.address[24:]); scope != 0 {
			address = address.WithZone(strconv.Itoa(int(scope)))
		}
	}
	return d.request[:header.length], d.control[:header.Controllen], netip.AddrPortFrom(address, binary.BigEndian.Uint16(d.address[2:]))
}

// respond queues a copy of the response to a request.
func (b *batch) respond(i int, response, control []byte) {
	d := &b.datagrams[i]
	d.response = append(d.response[:0], response...)
	b.queued[b.responses] = newHeader(d.address[:b.received[i].Namelen], &d.out, d.response, control)
	b.responses++
}

// flush skips a response that cannot be sent. Its client retries, as after any lost datagram.
func (b *batch) flush() {
	for unsent := b.queued[:b.responses]; len(unsent) > 0; {
		sent, _ := transferDatagrams(b.conn.Write, unix.SYS_SENDMMSG, unsent)
		unsent = unsent[max(sent, 1):]
	}
	b.responses = 0
}

func newHeader(address []byte, vector *unix.Iovec, message, control []byte) (h messageHeader) {
	vector.Base = &message[0]
	vector.SetLen(len(message))
	h.Name = &address[0]
	h.Namelen = uint32(len(address))
	h.Iov = vector
	h.SetIovlen(1)
	if len(control) > 0 {
		h.Control = &control[0]
		h.SetControllen(len(control))
	}
	return h
}

// transferDatagrams makes a system call once the socket is ready for it.
func transferDatagrams(whenReady func(func(fd uintptr) bool) error, call uintptr, headers []messageHeader) (int, error) {
	var n uintptr
	var errno syscall.Errno
	err := whenReady(func(fd uintptr) bool {
		// #nosec G103 -- package unix has no wrapper for these calls
		n, _, errno = unix.RawSyscall6(call, fd, uintptr(unsafe.Pointer(&headers[0])), uintptr(len(headers)), unix.MSG_DONTWAIT, 0, 0)
		return errno != unix.EAGAIN
	})
	if err != nil {
		return 0, err
	}
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
