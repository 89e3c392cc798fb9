package scsi

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/plugins"
)

// The kernel's requests about reservations, of linux/pr.h. A multipath map carries out the
// first on all its paths.
const (
	requestRegister = 1<<30 | unsafe.Sizeof(registration{})<<16 | 'p'<<8 | 200
	requestReserve  = 1<<30 | unsafe.Sizeof(reservation{})<<16 | 'p'<<8 | 201
	requestPreempt  = 1<<30 | unsafe.Sizeof(preemption{})<<16 | 'p'<<8 | 204 // and abort

	kernelAllRegistrants = 5 // what the kernel calls AllRegistrants
	ignoreKey            = 1
)

type registration struct {
	old, key   uint64
	flags, pad uint32
}

type reservation struct {
	key         uint64
	kind, flags uint32
}

type preemption struct {
	mine, key   uint64
	kind, flags uint32
}

// Answers of a SCSI device, and how often it is asked again.
const (
	statusCheck     = 0x02 // as after somebody was shut out: the first command only tells of that
	statusConflict  = 0x18
	scsiTries       = 5
	scsiTimeoutMS   = 10_000
	scsiAnswerBytes = 16 << 10
	senseBytes      = 32
	senseAttention  = 6
)

// disk is a Device of the kernel.
type disk struct {
	file    *os.File
	id      string
	preempt uintptr // the request
}

// OpenDisk opens a disk of SCSI, or a multipath map of one. alone demands that nothing else on
// this host uses it, for as long as it is open: ErrInUse.
func OpenDisk(path string, alone bool) (Device, error) {
	flags := os.O_RDONLY | unix.O_NONBLOCK
	if alone {
		flags |= unix.O_EXCL
	}
	f, err := os.OpenFile(path, flags, 0)
	if errors.Is(err, syscall.EBUSY) {
		return nil, ErrInUse
	}
	if err != nil {
		return nil, err
	}
	d := &disk{file: f, preempt: requestPreempt}
	info, err := f.Stat()
	if err == nil && info.Mode()&(os.ModeDevice|os.ModeCharDevice) != os.ModeDevice {
		err = errors.New("is not a block device")
	}
	if err == nil {
		d.id, err = d.identify()
	}
	if err == nil {
		err = d.able()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return d, nil
}

func (d *disk) ID() string   { return d.id }
func (d *disk) Close() error { return d.file.Close() }

// Holds goes by the table of mounts. A cluster's file system answers nothing while it waits until a lost
// host is shut out.
func (d *disk) Holds(path string) (bool, error) {
	var device unix.Stat_t
	if err := unix.Fstat(int(d.file.Fd()), &device); err != nil {
		return false, err
	}
	on, err := plugins.MountOf(path)
	if err != nil {
		return false, err
	}
	return on.Device == fmt.Sprintf("%d:%d", unix.Major(device.Rdev), unix.Minor(device.Rdev)), nil
}

// identify reads the page "device identification".
func (d *disk) identify() (string, error) {
	page, err := d.ask([]byte{0x12, 1, 0x83, 0, 255, 0}, 255)
	if err != nil {
		return "", fmt.Errorf("it does not report a device ID: %w", err)
	}
	if id := identity(page); id != "" {
		return id, nil
	}
	return "", errors.New("it does not report a device ID")
}

// identity finds the best name of the disk itself: others in the page are of the path to it.
func identity(page []byte) string {
	best, id := byte(0), ""
	for at := 4; at+4 <= len(page); at += 4 + int(page[at+3]) {
		name := page[at+4:]
		if len(name) < int(page[at+3]) {
			break
		}
		name = name[:page[at+3]]
		if kind := page[at+1] & 0xf; page[at+1]&0x30 == 0 && kind >= 1 && kind <= 3 && kind > best && len(name) > 0 {
			best, id = kind, hex.EncodeToString(name) // by its maker's name, EUI-64 or NAA
		}
	}
	return id
}

// able asks for what all of this rests on.
func (d *disk) able() error {
	raw, err := d.reserveIn(2, 8)
	if err != nil {
		return fmt.Errorf("it does not support SCSI-3 persistent reservations: %w", err)
	}
	const keepsThem, saysWhich, allRegistrants = 1, 0x80, 0x80
	if len(raw) < 8 || raw[3]&saysWhich == 0 || raw[4]&allRegistrants == 0 {
		return errors.New(`it does not offer reservations of type "write exclusive, all registrants"`)
	}
	if raw[2]&keepsThem == 0 {
		return errors.New("it does not keep reservations through a power loss (APTPL)")
	}
	return nil
}

func (d *disk) State() (State, error) {
	raw, err := d.reserveIn(0, scsiAnswerBytes)
	if err != nil {
		return State{}, fmt.Errorf("read keys: %w", err)
	}
	s, err := readKeys(raw)
	if err != nil {
		return State{}, err
	}
	if raw, err = d.reserveIn(1, 24); err != nil {
		return State{}, fmt.Errorf("read the reservation: %w", err)
	}
	if len(raw) >= 24 && binary.BigEndian.Uint32(raw[4:]) >= 16 {
		s.Type = raw[21] & 0xf
	}
	return s, nil
}

func readKeys(raw []byte) (State, error) {
	var s State
	if len(raw) < 8 || int64(binary.BigEndian.Uint32(raw[4:])) > int64(len(raw)-8) {
		return s, errors.New("read keys: the device's response is truncated")
	}
	for keys := raw[8 : 8+binary.BigEndian.Uint32(raw[4:])]; len(keys) >= 8; keys = keys[8:] {
		s.Keys = append(s.Keys, binary.BigEndian.Uint64(keys))
	}
	return s, nil
}

func (d *disk) Register(key uint64, replace bool) error {
	r := registration{key: key}
	if replace {
		r.flags = ignoreKey
	}
	return d.request("register", requestRegister, unsafe.Pointer(&r)) // #nosec G103 -- the kernel is given pointers
}

// Confirm asks each path by itself. A multipath map that fails to register on one path takes the key
// from all others.
func (d *disk) Confirm(key uint64, add bool) error {
	var device unix.Stat_t
	if err := unix.Fstat(int(d.file.Fd()), &device); err != nil {
		return err
	}
	at, err := filepath.EvalSymlinks(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device.Rdev), unix.Minor(device.Rdev)))
	if err != nil {
		return err
	}
	paths, err := pathsBelow(filepath.Base(at))
	if err != nil {
		return err
	}
	err = errors.New("no path to it is left")
	var confirmed bool
	for _, path := range paths {
		if state, failed := os.ReadFile("/sys/block/" + path + "/device/state"); failed != nil || strings.TrimSpace(string(state)) != "running" {
			continue // it would hold this up for as long as it is looked for
		}
		switch err = confirm("/dev/"+path, key, add); {
		case errors.Is(err, ErrConflict):
			return err
		case err == nil:
			confirmed = true
		}
	}
	if confirmed {
		return nil
	}
	return err
}

// pathsBelow names the disks that a map consists of, or the disk itself.
func pathsBelow(name string) ([]string, error) {
	below, err := os.ReadDir("/sys/block/" + name + "/slaves")
	if err != nil || len(below) == 0 {
		return []string{name}, err
	}
	var out []string
	for _, one := range below {
		paths, err := pathsBelow(one.Name())
		if err != nil {
			return nil, err
		}
		out = append(out, paths...)
	}
	return out, nil
}

// confirm has one path replace the key by itself, which changes nothing and needs it to be there.
func confirm(path string, key uint64, add bool) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	one := &disk{file: f}
	err = one.request("confirm the key", requestRegister, unsafe.Pointer(&registration{old: key, key: key})) // #nosec G103 -- the kernel is given pointers
	if add && errors.Is(err, ErrConflict) {
		err = one.Register(key, true)
	}
	return errors.Join(err, f.Close())
}

func (d *disk) Reserve(mine uint64) error {
	r := reservation{key: mine, kind: kernelAllRegistrants}
	return d.request("reserve", requestReserve, unsafe.Pointer(&r)) // #nosec G103 -- the kernel is given pointers
}

func (d *disk) Preempt(mine, key uint64) error {
	p := preemption{mine: mine, key: key, kind: kernelAllRegistrants}
	return d.request("preempt and abort", d.preempt, unsafe.Pointer(&p)) // #nosec G103 -- the kernel is given pointers
}

// request has the kernel do it. What the device answers is the result, and no errno.
func (d *disk) request(what string, request uintptr, about unsafe.Pointer) error {
	for try := 1; ; try++ {
		status, _, errno := unix.Syscall(unix.SYS_IOCTL, d.file.Fd(), request, uintptr(about))
		switch {
		case errno != 0:
			return fmt.Errorf("%s: %w", what, errno)
		case status == 0:
			return nil
		case status&0xff == statusConflict:
			return fmt.Errorf("%s: %w", what, ErrConflict)
		case status != statusCheck || try == scsiTries:
			return fmt.Errorf("%s: the device returned status %#x", what, status)
		}
	}
}

// command is the kernel's sg_io_hdr.
type command struct {
	kind, direction       int32
	length, senseMax      uint8
	pieces                uint16
	answerLength          uint32
	answer, block, sense  unsafe.Pointer
	timeout, flags        uint32
	packet                int32
	user                  unsafe.Pointer
	status, masked        uint8
	message, senseWritten uint8
	host, driver          uint16
	left                  int32
	duration, info        uint32
}

// reserveIn is PERSISTENT RESERVE IN. The kernel has requests of its own for it since 2026 only.
func (d *disk) reserveIn(action byte, length uint16) ([]byte, error) {
	block := []byte{0x5e, action, 0, 0, 0, 0, 0, 0, 0, 0}
	binary.BigEndian.PutUint16(block[7:], length)
	return d.ask(block, int(length))
}

// ask sends a command that only reads, and returns what was answered.
func (d *disk) ask(block []byte, length int) ([]byte, error) {
	const sgIO, fromDevice = 0x2285, -3
	for try := 1; ; try++ {
		answer, sense := make([]byte, length), make([]byte, senseBytes)
		c := &command{kind: 'S', direction: fromDevice, length: uint8(len(block)), senseMax: senseBytes, timeout: scsiTimeoutMS,
			answerLength: uint32(length), answer: unsafe.Pointer(&answer[0]), block: unsafe.Pointer(&block[0]), sense: unsafe.Pointer(&sense[0])} // #nosec G103 -- the kernel is given pointers
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, d.file.Fd(), sgIO, uintptr(unsafe.Pointer(c))); errno != 0 { // #nosec G103 -- the kernel is given pointers
			return nil, fmt.Errorf("it does not accept SCSI commands: %w", errno)
		}
		switch {
		case c.status == 0 && c.host == 0 && c.driver == 0:
			return answer[:length-min(length, max(0, int(c.left)))], nil
		case c.status == statusCheck && senseKey(sense) == senseAttention && try < scsiTries:
		default:
			return nil, fmt.Errorf("the device returned status %#x, sense %#x, host status %#x", c.status, senseKey(sense), c.host)
		}
	}
}

// senseKey reads both formats of sense data. Linux's target uses descriptors for disks with more than 2^32 blocks.
func senseKey(sense []byte) byte {
	const currentDescriptor, deferredDescriptor = 0x72, 0x73
	if format := sense[0] & 0x7f; format == currentDescriptor || format == deferredDescriptor {
		return sense[1] & 0xf
	}
	return sense[2] & 0xf
}
