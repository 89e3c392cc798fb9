package fsm

import (
	"bytes"
	"compress/zlib"
	"io"

	"github.com/debvisor/debvisor/api"
)

// packedVMsBytesMax limits the VMs of a receipt once they are decompressed.
const packedVMsBytesMax = 16 * EntrySizeMax

// Packed returns the receipt with its VMs compressed, so that the whole definitions of a large plan fit into one entry.
// It needs cluster version 4.
func (in PointReceipt) Packed() PointReceipt {
	var packed bytes.Buffer
	w := zlib.NewWriter(&packed)
	_, _ = w.Write(encodeArgs(in.VMs)) // a buffer takes every write
	_ = w.Close()
	in.VMs = nil
	in.PackedVMs = packed.Bytes()
	return in
}

// unpack reverses Packed. Its refusal is stored, so it quotes no error of a library.
func (in *PointReceipt) unpack() *api.Error {
	if in.PackedVMs == nil {
		return nil
	}
	refusal := api.Errorf(api.CodeLimit, "the definitions of the VMs are damaged, or have more than %d bytes", packedVMsBytesMax)
	r, err := zlib.NewReader(bytes.NewReader(in.PackedVMs))
	if err != nil {
		return refusal
	}
	text, err := io.ReadAll(io.LimitReader(r, packedVMsBytesMax))
	if err != nil {
		return refusal
	}
	in.VMs = nil
	if err := decodeStrict(text, &in.VMs); err != nil {
		return refusal
	}
	return nil
}
