package uefivars

import (
	"bytes"
	"errors"
)

// The variable files of OVMF's 2 MiB and 4 MiB builds (OvmfPkg/Include/Fdf/VarStore.fdf.inc in edk2).
const (
	smallFileBytes = 0x20000
	largeFileBytes = 0x84000
	largeStoreEnd  = 0x40000
	largeLogAt     = 0x41000 // the working block of fault-tolerant writes
	blockBytes     = 0x1000

	volumeLengthAt    = 32
	signatureAt       = 40
	checksumAt        = 50
	blockCountAt      = 56
	volumeHeaderBytes = 72

	authenticatedStoreGUID = "\x78\x2c\xf3\xaa\x7b\x94\x9a\x43\xa1\x80\x2e\x14\x4e\xc3\x77\x92"
	emptyLogHeader         = "\x2b\x29\x58\x9e\x68\x7c\x7d\x49\xa0\xce\x65\x00\xfd\x9f\x1b\x95" +
		"\x2c\xaf\x2c\x64\xfe\xff\xff\xff\xe0\x0f\x00\x00\x00\x00\x00\x00"
)

// Convert4M returns the variable file for OVMF's 4 MiB build, from a volume that begins with the file of either build.
func Convert4M(volume []byte) ([]byte, error) {
	if len(volume) < smallFileBytes || !bytes.HasPrefix(volume[signatureAt:], []byte("_FVH")) ||
		le.Uint16(volume[volumeHeaderLengthAt:]) != volumeHeaderBytes ||
		!bytes.HasPrefix(volume[volumeHeaderBytes:], []byte(authenticatedStoreGUID)) {
		return nil, errors.New("it is not a variable store of OVMF")
	}
	switch length := le.Uint64(volume[volumeLengthAt:]); {
	case length == largeFileBytes && len(volume) >= largeFileBytes:
		return volume[:largeFileBytes], nil
	case length != smallFileBytes:
		return nil, errors.New("the variable store is truncated or has an unknown size")
	}
	small := parse(volume[:smallFileBytes])
	if _, err := small.encode(); err != nil {
		return nil, err
	}
	large := parse(emptyLargeFile(volume[:small.start]))
	large.variables = small.variables
	return large.encode()
}

// emptyLargeFile builds a file without variables from the volume and store headers of a small one.
func emptyLargeFile(headers []byte) []byte {
	file := bytes.Repeat([]byte(erased), largeFileBytes)
	copy(file, headers)
	copy(file[largeLogAt:], emptyLogHeader)
	le.PutUint64(file[volumeLengthAt:], largeFileBytes)
	le.PutUint32(file[blockCountAt:], largeFileBytes/blockBytes)
	le.PutUint32(file[volumeHeaderBytes+storeSizeAt:], largeStoreEnd-volumeHeaderBytes)
	le.PutUint16(file[checksumAt:], 0)
	var sum uint16
	for at := 0; at < volumeHeaderBytes; at += 2 {
		sum += le.Uint16(file[at:])
	}
	le.PutUint16(file[checksumAt:], -sum)
	return file
}
