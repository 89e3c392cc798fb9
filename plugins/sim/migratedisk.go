package sim

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// diskChannel carries one disk of a migrating guest: a migratedDisk, its extents, and one byte back once it is stored.
const diskChannel = "disk"

type migratedDisk struct {
	Path      string `json:"path"` // at the source
	Text      string `json:"text,omitzero"`
	SizeBytes int64  `json:"size_bytes,omitzero"` // 0: the disk is blank, and no extents follow

	Records []plugins.ChangeRecord `json:"records,omitzero"`
	Changed []plugins.Range        `json:"changed,omitzero"` // with a baseline: their bytes follow instead of extents
	Zeroed  []plugins.Range        `json:"zeroed,omitzero"`  // with a baseline: the changed ranges that are holes
}

// sendDisks copies the disks of the paused guest, so that the target gets every write.
func sendDisks(ctx context.Context, out plugins.Departure) error {
	for _, path := range out.Copy {
		if err := sendDisk(ctx, out, path); err != nil {
			return err
		}
	}
	return nil
}

func sendDisk(ctx context.Context, out plugins.Departure, path string) error {
	var v volumeRecord
	if err := look(path, func(found *volumeRecord) { v = *found }); err != nil {
		return err
	}
	records, err := readRecords(ctx, path)
	if err != nil {
		return err
	}
	disk := migratedDisk{Path: path, Text: v.Data, Records: records}
	file := v.file(path, v.content)
	if file == "" {
		return streamDisk(ctx, out, disk, func(io.Writer) error { return nil })
	}
	disk.SizeBytes = v.SizeBytes
	return streamDisk(ctx, out, disk, func(w io.Writer) error { return sendContent(ctx, w, file, v.SizeBytes) })
}

// streamDisk sends the description of a disk and its data, and waits until the target has stored them.
func streamDisk(ctx context.Context, out plugins.Departure, disk migratedDisk, sendData func(io.Writer) error) error {
	conn, err := out.Dial(ctx, diskChannel)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	if err := plugins.WriteManifest(conn, disk); err != nil {
		return err
	}
	if err := sendData(conn); err != nil {
		return err
	}
	_, err = io.ReadFull(conn, make([]byte, 1))
	return err
}

func receiveDisk(ctx context.Context, in *plugins.Arrival, conn io.ReadWriter) error {
	var disk migratedDisk
	err := plugins.ReadManifest(conn, &disk)
	if err != nil {
		return err
	}
	if !slices.Contains(in.Copy, disk.Path) {
		return api.Errorf(api.CodeInvalid, "the source sent a disk that it did not announce").On(api.KindVM, in.Name)
	}
	if in.Updated != nil {
		err = receiveChanges(ctx, conn, in.Files[disk.Path], disk)
	} else {
		err = receiveWhole(ctx, conn, in.Files[disk.Path].Path, disk)
	}
	if err != nil {
		return err
	}
	_, err = conn.Write([]byte{1})
	return err
}

func receiveWhole(ctx context.Context, from io.Reader, path string, disk migratedDisk) (err error) {
	draft := ""
	received := content{Data: disk.Text}
	if disk.SizeBytes > 0 {
		received.Bytes = uuid.NewString()
		draft, err = receiveContent(ctx, from, path, disk.SizeBytes)
		if err != nil {
			return err
		}
	}
	return alterVolume(path, func(v *volumeRecord) error {
		v.content = received
		v.addRecords(disk.Records)
		if draft == "" {
			return nil
		}
		return os.Rename(draft, filepath.Join(contentDir(path), v.Bytes))
	})
}
