package firmware

import (
	"context"
	"fmt"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

const (
	compressedBytesMax = api.FirmwareChunksMax * api.SecretValueMax
	contentBytesMax    = 64 << 20
	// windowBytes covers OVMF's variable file, whose spare area repeats the variables.
	windowBytes = 1 << 20
)

var partNames = map[string]string{api.FirmwareVariables: "UEFI variables", api.FirmwareTPM: "TPM state"}

// seal compresses a part with zstd, and encrypts it in chunks.
func (k *Keeper) seal(ctx context.Context, vm *api.VM, part string, content []byte) ([]fsm.Sealed, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(windowBytes))
	if err != nil {
		return nil, err
	}
	packed := encoder.EncodeAll(content, nil)
	if len(packed) > compressedBytesMax {
		return nil, api.Errorf(api.CodeLimit, "cannot save the %s: the limit is %s after compression",
			partNames[part], api.FormatSize(compressedBytesMax)).Do("delete unused entries in the guest, e.g. crash dumps in /sys/fs/pstore")
	}
	var chunks []fsm.Sealed
	for chunk := range slices.Chunk(packed, api.SecretValueMax) {
		sealed, err := k.Keys.SealFirmware(ctx, fsm.FirmwareSecret(vm, part, len(chunks)), chunk)
		if err != nil {
			return nil, fmt.Errorf("cannot encrypt the %s: %w", partNames[part], err)
		}
		chunks = append(chunks, sealed)
	}
	return chunks, nil
}

func (k *Keeper) open(ctx context.Context, vm *api.VM, name string, part api.FirmwarePart) ([]byte, error) {
	var packed []byte
	for i := range part.Chunks {
		chunk, version, err := k.Keys.OpenFirmware(ctx, vm.ID, fsm.FirmwareSecret(vm, name, i))
		if err != nil {
			return nil, fmt.Errorf("cannot decrypt the %s: %w", partNames[name], err)
		}
		if version != part.Version {
			return nil, api.Errorf(api.CodeUnavailable, "a voter returned another version of the %s", partNames[name])
		}
		packed = append(packed, chunk...)
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(contentBytesMax))
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	content, err := decoder.DecodeAll(packed, nil)
	if err != nil {
		return nil, fmt.Errorf("cannot decompress the %s: %w", partNames[name], err)
	}
	return content, nil
}
