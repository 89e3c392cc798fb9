package image

import (
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// UploadOffset reads "bytes FROM-TO/SIZE", where TO is the last byte: an upload
// goes on to the end.
func UploadOffset(header string, sizeBytes int64) (int64, error) {
	if header == "" {
		return 0, nil
	}
	wrong := api.Invalid("Content-Range", "invalid value %.100q", header).Allow("bytes FROM-%d/%d", sizeBytes-1, sizeBytes)
	span, total, ok := strings.Cut(strings.TrimPrefix(header, "bytes "), "/")
	from, to, dash := strings.Cut(span, "-")
	offset, err := strconv.ParseUint(from, 10, 62)
	if !ok || !dash || err != nil || sizeBytes == 0 || total != strconv.FormatInt(sizeBytes, 10) ||
		to != strconv.FormatInt(sizeBytes-1, 10) || int64(offset) >= sizeBytes {
		return 0, wrong
	}
	return int64(offset), nil
}
