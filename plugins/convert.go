package plugins

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/writeback"
)

const (
	convertMemory = "--as=8589934592" // bytes of address space, most of it for the stacks and arenas of threads
	exitNoCheck   = 63                // of qemu-img check: the format has none
)

// ConvertForeign converts a vmdk, vhdx or vdi file from outside into a new qcow2 file of at most bytesMax. The caller
// has made sure that it refers to no other file; a parent is not opened in any case. A file that qemu-img cannot read,
// finds damaged or would make larger is CodeInvalid.
func (q QemuImg) ConvertForeign(ctx context.Context, from, format, to string, bytesMax int64) error {
	file := map[string]string{"driver": "file", "filename": from}
	options, err := json.Marshal(map[string]any{"driver": format, "backing": nil, "file": file})
	if err != nil {
		return fmt.Errorf("describe %s for qemu-img: %w", from, err)
	}
	source := "json:" + string(options)
	run := func(args ...string) ([]byte, error) {
		limits := []string{convertMemory, fmt.Sprintf("--fsize=%d", bytesMax), "--core=0", "--", q.path}
		return RunProgram(ctx, convertTimeout, nil, "prlimit", append(limits, args...)...)
	}
	unreadable := func(err error) error {
		if _, ok := errors.AsType[*ProgramError](err); !ok {
			return err
		}
		return api.Invalid("image", "cannot be converted from %s: %s", format, withoutSource(err, source, from)).
			Do("download the file again, or export the disk again")
	}
	out, err := run("measure", "--output=json", "-O", api.FormatQCOW2, source)
	if err != nil {
		return unreadable(err)
	}
	need, err := readMeasurement(out)
	if err != nil {
		return err
	}
	if need.Required > bytesMax {
		return TooLargeUnpacked(bytesMax)
	}
	_, err = run("check", "-q", source) // convert reads the missing end of a file as zeros
	if failed, ok := errors.AsType[*ProgramError](err); err != nil && (!ok || failed.Exit != exitNoCheck) {
		return unreadable(err)
	}
	_, err = run("convert", "-q", "-t", writeback.CacheMode(to), "-O", api.FormatQCOW2, source, to)
	return unreadable(err)
}

// withoutSource is what qemu-img complained of, without the paths of this node.
func withoutSource(err error, source, path string) string {
	text := err.Error()
	if failed, ok := errors.AsType[*ProgramError](err); ok && failed.Text != "" {
		text = failed.Text
	}
	return api.CleanText(strings.NewReplacer(source, "the file", path, "the file").Replace(text), api.TextLengthMax)
}

// TooLargeUnpacked is the error for an image that grows beyond bytesMax when it is unpacked or converted.
func TooLargeUnpacked(bytesMax int64) error {
	return api.Invalid("image", "is larger than %s when unpacked", api.FormatSize(bytesMax)).
		Allow("at most %s, and no more than the pool has free or the disk quota has left", api.FormatSize(api.ImageUnpackedMax)).
		Do("free space, or convert the disk first: qemu-img convert -O qcow2 SOURCE IMAGE")
}
