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
	conn, err := out.Dial(ctx, diskChannel)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	disk := migratedDisk{Path: path, Text: v.Data}
	file := v.file(path, v.content)
	if file != "" {
		disk.SizeBytes = v.SizeBytes
	}
	if err := plugins.WriteManifest(conn, disk); err != nil {
		return err
	}
	if file != "" {
		if err := sendContent(ctx, conn, file, v.SizeBytes); err != nil {
			return err
		}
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
	path := in.Files[disk.Path].Path
	draft := ""
	if disk.SizeBytes > 0 {
		draft, err = receiveContent(ctx, conn, path, disk.SizeBytes)
		if err != nil {
			return err
		}
	}
	err = alterVolume(path, func(v *volumeRecord) error {
		v.content = content{Data: disk.Text}
		if draft == "" {
			return nil
		}
		v.Bytes = uuid.NewString()
		return os.Rename(draft, filepath.Join(contentDir(path), v.Bytes))
	})
	if err != nil {
		return err
	}
	_, err = conn.Write([]byte{1})
	return err
}
