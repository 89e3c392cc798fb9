// Package uefivars reads OVMF's files of UEFI variables, and enrolls Microsoft's 2023 Secure Boot certificates in them.
//
// The layout is that of edk2's VariableFormat.h: a volume header, a store header, and authenticated variables.
package uefivars

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
)

// Offsets and lengths in bytes.
const (
	volumeHeaderLengthAt = 48
	storeSizeAt          = 16
	storeHeaderBytes     = 28

	stateAt     = 2
	nameSizeAt  = 36
	dataSizeAt  = 40
	guidAt      = 44
	headerBytes = 60
	alignment   = 4
)

const (
	startMark          = 0x55aa
	stateAdded         = 0x3f
	stateBeingReplaced = 0x3e
	erased             = "\xff"
)

// A variable is identified by its vendor's GUID, followed by its name in UTF-16.
const (
	globalGUID   = "\x61\xdf\xe4\x8b\xca\x93\xd2\x11\xaa\x0d\x00\xe0\x98\x03\x2b\x8c"
	databaseGUID = "\xcb\xb2\x19\xd7\x3a\x3d\x96\x45\xa3\xbc\xda\xd0\x0e\x67\x65\x6f"

	idPK  = globalGUID + "P\x00K\x00\x00\x00"
	idKEK = globalGUID + "K\x00E\x00K\x00\x00\x00"
	idDB  = databaseGUID + "d\x00b\x00\x00\x00"
)

var le = binary.LittleEndian

type variable struct {
	header []byte // including the name
	data   []byte
}

// store is a parsed file.
type store struct {
	file      []byte
	variables []variable // without the deleted ones

	start, used, end int64 // offsets of the first variable, the free space, and the end of that
}

// PlatformKey returns the variable PK of a file, or nil. Without one, Secure Boot is not enforced.
func PlatformKey(file []byte) []byte {
	if v := parse(file).find(idPK); v != nil {
		return v.data
	}
	return nil
}

// parse stops at the first bytes that are no variable.
func parse(file []byte) *store {
	s := &store{file: file}
	if len(file) < volumeHeaderLengthAt+2 {
		return s
	}
	header := int64(le.Uint16(file[volumeHeaderLengthAt:]))
	s.start = header + storeHeaderBytes
	if s.start > int64(len(file)) {
		return s
	}
	s.end = header + int64(le.Uint32(file[header+storeSizeAt:]))
	for s.used = s.start; s.used+headerBytes <= int64(len(file)); {
		v := file[s.used:]
		data := headerBytes + int64(le.Uint32(v[nameSizeAt:]))
		end := data + int64(le.Uint32(v[dataSizeAt:]))
		if le.Uint16(v) != startMark || end > int64(len(v)) {
			break
		}
		if v[stateAt] == stateAdded || v[stateAt] == stateBeingReplaced {
			s.variables = append(s.variables, variable{header: v[:data], data: v[data:end]})
		}
		s.used += (end + alignment - 1) / alignment * alignment
	}
	return s
}

// find returns the newest value of a variable, or nil.
func (s *store) find(id string) *variable {
	for i, v := range slices.Backward(s.variables) {
		if string(v.header[guidAt:]) == id {
			return &s.variables[i]
		}
	}
	return nil
}

// encode returns a copy of the file with the current variables. Like the firmware, it reclaims the space of deleted ones.
func (s *store) encode() ([]byte, error) {
	if s.used > s.end || s.end > int64(len(s.file)) || bytes.Count(s.file[s.used:s.end], []byte(erased)) != int(s.end-s.used) {
		return nil, errors.New("the variable store is damaged or has an unknown format")
	}
	var area []byte
	for _, v := range s.variables {
		record := slices.Concat(v.header, v.data)
		le.PutUint32(record[dataSizeAt:], uint32(len(v.data)))
		area = append(area, record...)
		for len(area)%alignment != 0 {
			area = append(area, erased...)
		}
	}
	free := int(s.end-s.start) - len(area)
	if free < 0 {
		return nil, errors.New("the variable store is full")
	}
	return slices.Concat(s.file[:s.start], area, bytes.Repeat([]byte(erased), free), s.file[s.end:]), nil
}
