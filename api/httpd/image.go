package httpd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/fsm"
	imageservice "github.com/debvisor/debvisor/internal/service/image"
	"github.com/debvisor/debvisor/internal/service/image/lib/filesum"
)

type imageInput struct {
	Name   string `path:"name" maxLength:"63" doc:"name of the image"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the image; default: default"`
}

type catalogInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant whose images the caller may list; default: default"`
}

type uploadInput struct {
	Name         string `path:"name" maxLength:"63" doc:"name of the image"`
	Tenant       string `query:"tenant" maxLength:"63" doc:"tenant of the image; default: default"`
	ContentRange string `header:"Content-Range" maxLength:"100" doc:"resumes an upload: bytes FROM-TO/SIZE"`
	Digest       string `header:"Repr-Digest" maxLength:"512" doc:"sha-256 or sha-512 of the whole file (RFC 9530); send it to resume"`
}

type contentInput struct {
	Name    string `path:"name" maxLength:"63" doc:"name of the image"`
	Tenant  string `query:"tenant" maxLength:"63" doc:"tenant of the image; default: default"`
	Range   string `header:"Range" maxLength:"100" doc:"a single byte range"`
	IfRange string `header:"If-Range" maxLength:"100" doc:"ETag of the content that the range refers to"`
}

type imageVerbInput struct {
	WriteOptions
	Name   string `path:"name" maxLength:"63" doc:"name of the image"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the image; default: default"`
}

// fetchBody is the body of fetch.
type fetchBody struct {
	Node string `json:"node,omitempty" maxLength:"63" doc:"node that downloads the image; default: chosen automatically"`
}

func (s *Server) registerImages() error {
	right := func(v authz.Verb) authz.Right {
		return authz.Right{Verb: v, Kind: api.KindImage, Scope: authz.ScopeTenant}
	}
	return errors.Join(
		handle(s, route{method: http.MethodGet, path: "/v1/image-catalog", right: right(authz.List), answer: catalog.Catalog{},
			summary: "List the built-in cloud images"},
			(*exchange).listCatalog),
		handle(s, route{method: http.MethodGet, path: "/v1/shared-images", right: right(authz.List), answer: sharedImages{},
			summary: "List the images that other tenants share",
			about:   "A shared image is omitted if the tenant has its own image with that name."}, (*exchange).listSharedImages),
		handle(s, route{method: http.MethodPut, path: "/v1/images/{name}/content", right: right(authz.Upload),
			binary: true, answer: api.Image{}, summary: "Upload an image file",
			about: "The image must already exist; the file is verified against its size and checksum. Unless its format is raw, the file " +
				"is unpacked and converted. It is stored on the node that receives the request, and other nodes fetch it from there. That " +
				"node keeps an interrupted upload for a day: get the upload's progress from it, then resume with Content-Range."},
			(*exchange).upload),
		handle(s, route{method: http.MethodGet, path: "/v1/images/{name}/upload", right: right(authz.Upload),
			answer: api.Upload{}, summary: "Show the progress of an image upload to this node"}, (*exchange).arrived),
		handle(s, route{method: http.MethodGet, path: "/v1/images/{name}/content", right: right(authz.Read),
			media: "application/octet-stream", summary: "Download an image file",
			about: "The file is served from any node that has it. The ETag is the checksum of the whole file. Range requests are supported."},
			(*exchange).content),
		handle(s, route{method: http.MethodPost, path: "/v1/images/{name}/fetch", right: right(authz.Upload), change: true, body: fetchBody{}, bytes: VerbBytesMax,
			answer: api.Task{}, summary: "Fetch an image from its URL",
			about: "Runs automatically when an image is created with a URL. Call it to retry a failed download."}, (*exchange).fetch))
}

// imageOf finds the image of a request.
func (x *exchange) imageOf(name string) (*api.Image, error) {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return nil, err
	}
	key := api.Key(x.tenant, name)
	image := fsm.Images.Get(view, key)
	if image == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindImage, key).Do("create it first, with its size and checksum")
	}
	return image, nil
}

func (x *exchange) upload(in *uploadInput) error {
	image, err := x.imageOf(in.Name)
	if err != nil {
		return err
	}
	key := api.Key(x.tenant, in.Name)
	if media, _, err := mime.ParseMediaType(x.r.Header.Get("Content-Type")); err != nil || media != "application/octet-stream" {
		return withStatus(http.StatusUnsupportedMediaType, api.Invalid("Content-Type", "invalid value %.100q", x.r.Header.Get("Content-Type")).
			Allow("application/octet-stream"))
	}
	if _, err := filesum.Parse(in.Digest).Compare(image); err != nil {
		return err
	}
	size := image.UploadSize()
	if _, total, ok := strings.Cut(in.ContentRange, "/"); ok && size == 0 && image.Checksum != "" {
		size, _ = strconv.ParseInt(total, 10, 64) // uploadOffset refuses what is not a size
	}
	offset, err := imageservice.UploadOffset(in.ContentRange, size)
	if err != nil {
		return err
	}
	most := min(size, api.ImageSizeMax)
	if most == 0 {
		most = api.ImageSizeMax
	}
	if n := x.r.ContentLength; n >= 0 && size > 0 && n != size-offset {
		return api.Invalid("size_bytes", "the body has %d bytes", n).On(api.KindImage, key).
			Allow("%d, according to the image's size", size-offset).Do("upload the right file, or create another image")
	}
	x.leaveSlot()
	leave, err := x.enter(x.s.uploads)
	if err != nil {
		return err
	}
	defer leave()
	defer func() { _ = http.NewResponseController(x.w).SetReadDeadline(time.Time{}) }()
	body := &persistent{x: x, r: io.LimitReader(x.r.Body, most-offset+1)}
	if err := x.s.cfg.Images.Import(x.ctx(), image, offset, body); err != nil {
		return err
	}
	view := x.s.cfg.Cluster.State().Read()
	if imported := fsm.Images.Get(view, key); imported != nil && imported.ID == image.ID {
		image = imported
	}
	x.index(view.Index())
	return x.answer(http.StatusOK, image)
}

func (x *exchange) arrived(in *imageInput) error {
	image, err := x.imageOf(in.Name)
	if err != nil {
		return err
	}
	n, err := x.s.cfg.Images.Arrived(x.ctx(), image)
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, api.Upload{Image: image.Name, Node: x.s.cfg.Node, OffsetBytes: n, SizeBytes: image.UploadSize()})
}

// content sends an image, or a part of it.
func (x *exchange) content(in *contentInput) error {
	image, err := x.readableImage(in.Name)
	if err != nil {
		return err
	}
	x.leaveSlot()
	leave, err := x.enter(x.s.uploads)
	if err != nil {
		return err
	}
	defer leave()
	first, size, err := x.s.cfg.Images.OpenImage(x.ctx(), image, 0)
	if err != nil {
		return err
	}
	r := &remoteFile{open: func(at int64) (io.ReadCloser, error) {
		r, _, err := x.s.cfg.Images.OpenImage(x.ctx(), image, at)
		return r, err
	}, size: size, r: first}
	defer r.close()
	if strings.Contains(in.Range, ",") {
		x.r.Header.Del("Range") // many small parts would cost more than the whole
	}
	h := x.w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("ETag", `"`+image.SHA256+`"`)
	h.Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", image.Name+"."+image.Format))
	http.ServeContent(&patientResponse{ResponseWriter: x.w, to: patient{x}}, x.r, "", time.Time{}, r)
	return nil
}

// patientResponse is an answer whose client has time as long as it reads.
type patientResponse struct {
	http.ResponseWriter
	to patient
}

// Write implements http.ResponseWriter.
func (p *patientResponse) Write(b []byte) (int, error) { return p.to.Write(b) }

// Unwrap lets http.ResponseController flush and hijack.
func (p *patientResponse) Unwrap() http.ResponseWriter { return p.ResponseWriter }

// remoteFile is a file that may lie on another node. Seeking costs nothing until
// something is read.
type remoteFile struct {
	open func(at int64) (io.ReadCloser, error)
	size int64
	r    io.ReadCloser // where reading goes on, at position read; nil: nowhere
	read int64
	at   int64
}

// Seek implements io.Seeker.
func (f *remoteFile) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += f.at
	case io.SeekEnd:
		offset += f.size
	}
	if offset < 0 {
		return 0, errors.New("seek to a negative offset")
	}
	f.at = offset
	return offset, nil
}

// Read implements io.Reader.
func (f *remoteFile) Read(p []byte) (int, error) {
	if f.at >= f.size {
		return 0, io.EOF
	}
	if f.r == nil || f.read != f.at {
		f.close()
		r, err := f.open(f.at)
		if err != nil {
			return 0, err
		}
		f.r, f.read = r, f.at
	}
	n, err := f.r.Read(p)
	f.at, f.read = f.at+int64(n), f.read+int64(n)
	if errors.Is(err, io.EOF) && f.at < f.size {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

func (f *remoteFile) close() {
	if f.r != nil {
		_ = f.r.Close() // it was only read
		f.r = nil
	}
}

func (x *exchange) fetch(in *imageVerbInput) error {
	var body fetchBody
	if err := x.decodeOptional(&body); err != nil {
		return err
	}
	return x.submit(in.Plan, api.TaskFetch, api.KindImage, in.Name, body)
}

// submit asks for a task about an object of the request's tenant, and answers
// with it.
func (x *exchange) submit(plan bool, verb, kind, name string, args any) error {
	raw, err := json.Marshal(args)
	if err != nil {
		return err
	}
	entry := fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: x.derivedName("task"), Verb: verb, Kind: kind, Object: api.Key(x.tenant, name), Args: raw})
	return x.change(plan, entry, func(out fsm.Outcome) error {
		return x.answer(http.StatusOK, filterTask(x, fsm.Tasks.Get(x.s.cfg.Cluster.State().Read(), out.Key)))
	})
}

// persistent reads an upload as long as bytes keep coming.
type persistent struct {
	x *exchange
	r io.Reader
}

// Read implements io.Reader.
func (p *persistent) Read(b []byte) (int, error) {
	_ = http.NewResponseController(p.x.w).SetReadDeadline(time.Now().Add(UploadIdleMax))
	n, err := p.r.Read(b)
	if errors.Is(err, io.EOF) { // converting the image may take longer than a client may be idle
		_ = http.NewResponseController(p.x.w).SetReadDeadline(time.Time{})
	}
	if err != nil && err != io.EOF { //nolint:errorlint // io.Reader returns io.EOF itself
		err = api.Errorf(api.CodeInvalid, "the upload was interrupted: %v", err).Do("try again")
	}
	return n, err
}
