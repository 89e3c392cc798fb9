package httpd

import (
	"cmp"
	"context"
	"errors"
	"io"
	"mime"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// BackupFiles reads files from the disks of backups.
type BackupFiles interface {
	List(ctx context.Context, b *api.Backup, path string) (api.BackupFiles, error)
	// Read writes a file, or a directory as a tar archive, to the writer that begin returns for a suitable file name.
	Read(ctx context.Context, b *api.Backup, path string, begin func(name string) io.Writer) error
}

type backupFileInput struct {
	Name   string `path:"name" maxLength:"63" doc:"name of the backup"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the backup"`
	Path   string `query:"path" maxLength:"4000" doc:"file system and path in it, e.g. /root-1/etc/fstab; default: /"`
}

func (s *Server) registerBackupFiles() error {
	right := authz.Right{Verb: authz.Reveal, Kind: api.KindBackup, Scope: authz.ScopeTenant}
	return errors.Join(
		handle(s, route{method: http.MethodGet, path: "/v1/backups/{name}/files", right: right, answer: api.BackupFiles{},
			summary: "List a directory in a backup",
			about:   "The path / lists the file systems. The first request starts a VM, which is slow."}, (*exchange).listBackupFiles),
		handle(s, route{method: http.MethodGet, path: "/v1/backups/{name}/content", right: right, media: "application/octet-stream",
			summary: "Download a file from a backup, or a directory as a tar archive",
			about:   "The download is complete only if the trailer X-Debvisor-Complete is true."}, (*exchange).readBackupFile))
}

// withBackupFiles calls use if the caller may also read the VM in the backup. Such requests are slow, so they count as streams.
func (x *exchange) withBackupFiles(name string, use func(*api.Backup) error) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	key := api.Key(x.tenant, name)
	b := fsm.Backups.Get(view, key)
	if b == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindBackup, key)
	}
	if err := x.mayAs(api.KindVM, b.VM, b.Labels, authz.Read); err != nil {
		return err
	}
	if b.State != api.BackupReady {
		return api.Errorf(api.CodeConflict, "is %s, not ready", b.State).On(api.KindBackup, key).
			Do("[[run: %s]]", cmdline.New("backup list"))
	}
	if self := fsm.Nodes.Get(view, x.s.cfg.Node); x.s.cfg.BackupFiles == nil || self != nil && self.Witness ||
		x.s.cfg.Votes != nil && !x.s.cfg.Votes(x.s.cfg.Node) {
		return api.Errorf(api.CodeUnavailable, "node %s cannot read files from backups: it is a non-voter or a witness", x.s.cfg.Node).
			Do("send the request to a voter that is not a witness[[, with --addr; see: %s]]", cmdline.New("node list"))
	}
	x.leaveSlot()
	leave, err := x.s.streams.enter()
	if err != nil {
		return err
	}
	defer leave()
	return use(b)
}

func (x *exchange) listBackupFiles(in *backupFileInput) error {
	return x.withBackupFiles(in.Name, func(b *api.Backup) error {
		list, err := x.s.cfg.BackupFiles.List(x.ctx(), b, in.Path)
		if err != nil {
			return err
		}
		return x.answer(http.StatusOK, list)
	})
}

func (x *exchange) readBackupFile(in *backupFileInput) error {
	return x.withBackupFiles(in.Name, func(b *api.Backup) error {
		h, out := x.w.Header(), &patient{x}
		err := x.s.cfg.BackupFiles.Read(x.ctx(), b, in.Path, func(name string) io.Writer {
			h.Set("Trailer", completeTrailer)
			h.Set("Content-Type", "application/octet-stream")
			h.Set("Content-Disposition", cmp.Or(mime.FormatMediaType("attachment", map[string]string{"filename": name}), "attachment"))
			return out
		})
		if err == nil && x.w.status == 0 { // an empty file
			x.w.WriteHeader(http.StatusOK)
		}
		if err != nil {
			h.Del("Trailer")
			h.Del("Content-Disposition")
			return err
		}
		h.Set(completeTrailer, "true")
		return nil
	})
}
