package grpcd_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/gzip"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/grpcd"
	"github.com/debvisor/debvisor/api/httpd"
	v1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
	"github.com/debvisor/debvisor/fsm"
)

var errEOF = io.EOF

// TestNobodyIsWhatAHeaderSays: metadata that claims an identity, a role or another
// tenant counts for nothing.
func TestNobodyIsWhatAHeaderSays(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	claims := []string{"x-debvisor-principal", "root", "x-forwarded-user", "root", "x-remote-user", "root", "x-ssl-client-cn", "root", "x-debvisor-role", "admin",
		"cookie", "__Host-debvisor=dvs_x", "x-forwarded-client-cert", "CN=node1", "x-forwarded-for", "127.0.0.1"}
	_, err := v1.NewNodeServiceClient(s.dial("")).ListNodes(s.ctx(claims...), &v1.ListNodesRequest{})
	wantCode(t, err, codes.Unauthenticated)
	viewer := v1.NewNodeServiceClient(s.dial(s.key("eye", api.RoleViewer)))
	wantCode(t, second(viewer.RegisterNode(s.ctx(claims...), &v1.RegisterNodeRequest{})), codes.PermissionDenied)
	_, err = viewer.ListNodes(s.ctx("authorization", "Bearer "+httpd.FormatKey("root", secretOf("root"))), &v1.ListNodesRequest{})
	wantCode(t, err, codes.Unauthenticated) // two keys
}

func TestBadKeysAreRefusedAlike(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	nodes := v1.NewNodeServiceClient(s.dial(""))
	want := ""
	for _, given := range []string{"", "Bearer", "Bearer x", "Basic cm9vdDpyb290", "Bearer dvk_root_" + strings.Repeat("z", 52), "Bearer dvk_other_" + secretOf("root")} {
		ctx := s.ctx()
		if given != "" {
			ctx = s.ctx("authorization", given)
		}
		e := wantCode(t, second(nodes.GetNode(ctx, &v1.GetNodeRequest{Name: "node1"})), codes.Unauthenticated)
		if want == "" {
			want = e.GetMessage()
		}
		if e.GetMessage() != want {
			t.Errorf("%q: got %q, want %q", given, e.GetMessage(), want)
		}
		// What is wrong with a request is told to nobody who is not known.
		if e := wantCode(t, second(nodes.GetNode(ctx, &v1.GetNodeRequest{Name: "../x"})), codes.Unauthenticated); e.GetMessage() != want {
			t.Errorf("%q with a bad name: got %q", given, e.GetMessage())
		}
	}
}

// TestStrangersAreCounted: those without a key get a hundred answers a minute from
// a node, whatever they call; those with one are not held up by them.
func TestStrangersAreCounted(t *testing.T) {
	t.Parallel()
	c, now := newFake(t), time.Now()
	c.populate()
	s := c.serve(func(config *httpd.Config) { config.Now = func() time.Time { return now } }) // so that the window does not slide
	conn := s.dial("")
	limited := 0
	for i := range 150 {
		var err error
		switch i % 3 {
		case 0:
			err = second(v1.NewNodeServiceClient(conn).ListNodes(s.ctx(), &v1.ListNodesRequest{}))
		case 1:
			err = second(v1.NewNodeServiceClient(conn).GetNode(s.ctx(), &v1.GetNodeRequest{Name: ".."}))
		case 2:
			err = conn.Invoke(s.ctx(), "/debvisor.v1.NodeService/None", &v1.ListNodesRequest{}, &v1.ListNodesResponse{})
		}
		switch e := status.Code(err); e {
		case codes.ResourceExhausted:
			limited++
			if d := wantCode(t, err, codes.ResourceExhausted); d.GetRetryAfter() < 1 {
				t.Fatalf("got %v", d)
			}
		case codes.Unauthenticated:
		default:
			t.Fatalf("got %v", err)
		}
	}
	if limited < 49 {
		t.Fatalf("%d of 150 calls were refused", limited)
	}
	if _, err := v1.NewNodeServiceClient(s.root()).ListNodes(s.ctx(), &v1.ListNodesRequest{}); err != nil {
		t.Fatal(err)
	}
}

func TestRequestsThatAreTooLongAreRefused(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	storage := v1.NewStorageServiceClient(s.root())
	big := &v1.CreateVolumeRequest{Volume: &v1.Volume{Name: "x", Pool: "fast", SizeBytes: 1 << 30, Format: strings.Repeat("q", grpcd.MessageBytesMax)}}
	for _, options := range [][]grpc.CallOption{nil, {grpc.UseCompressor("gzip")}} {
		_, err := storage.CreateVolume(s.ctx(), big, options...)
		if status.Code(err) != codes.ResourceExhausted {
			t.Errorf("got %v", err)
		}
	}
	// A good one that is compressed passes.
	if _, err := storage.GetVolume(s.ctx(), &v1.GetVolumeRequest{Name: "data"}, grpc.UseCompressor("gzip")); err != nil {
		t.Error(err)
	}
}

// TestACompressionBombCostsNothing: 200 MiB of zeros in 200 KiB, again and again.
// It runs alone, since it measures memory.
func TestACompressionBombCostsNothing(t *testing.T) {
	s := newServer(t)
	var bomb bytes.Buffer
	z, err := gzip.NewWriterLevel(&bomb, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	zeros := make([]byte, 1<<20)
	for range 200 { // 200 MiB in 200 KiB
		if _, err := z.Write(zeros); err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	frame := append([]byte{1, 0, 0, 0, 0}, bomb.Bytes()...)
	binary.BigEndian.PutUint32(frame[1:], uint32(bomb.Len()))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 20 {
		got := s.raw(frame, "/debvisor.v1.NodeService/ListNodes", "Grpc-Encoding", "gzip")
		if got != codes.ResourceExhausted {
			t.Fatalf("got %v", got)
		}
	}
	runtime.ReadMemStats(&after)
	if grown := int64(after.Sys) - int64(before.Sys); grown > 64<<20 {
		t.Errorf("%d MiB more memory", grown>>20)
	}
}

// raw sends bytes as the body of a call, and returns the code of the answer.
func (s *server) raw(body []byte, method string, headers ...string) codes.Code {
	s.tb.Helper()
	req, err := http.NewRequest(http.MethodPost, s.ts.URL+method, bytes.NewReader(body))
	if err != nil {
		s.tb.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("Te", "trailers")
	req.Header.Set("Authorization", "Bearer "+httpd.FormatKey("root", secretOf("root")))
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := s.ts.Client().Do(req)
	if err != nil {
		s.tb.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		s.tb.Fatal(err)
	}
	text := resp.Trailer.Get("Grpc-Status") + resp.Header.Get("Grpc-Status")
	var code codes.Code
	if err := code.UnmarshalJSON([]byte(text)); err != nil {
		s.tb.Fatalf("the answer %d has the status %q", resp.StatusCode, text)
	}
	return code
}

func TestFramesThatAreNoMessage(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	good, err := proto.Marshal(&v1.GetNodeRequest{Name: "node1"})
	if err != nil {
		t.Fatal(err)
	}
	framed := func(flag byte, length int, payload []byte) []byte {
		out := append([]byte{flag, 0, 0, 0, 0}, payload...)
		binary.BigEndian.PutUint32(out[1:], uint32(length))
		return out
	}
	const method = "/debvisor.v1.NodeService/GetNode"
	if got := s.raw(framed(0, len(good), good), method); got != codes.OK {
		t.Fatalf("a good frame got %v", got)
	}
	for name, body := range map[string][]byte{
		"nothing":          nil,
		"half a head":      {0, 0},
		"a long promise":   framed(0, 1<<31-1, good),
		"too short":        framed(0, len(good)+1, good),
		"bad flag":         framed(7, len(good), good),
		"flag without gz":  framed(1, len(good), good),
		"bad varint":       framed(0, 3, []byte{0xff, 0xff, 0xff}),
		"text not UTF-8":   framed(0, 4, []byte{0x0a, 2, 0xff, 0xfe}),
		"two messages":     append(framed(0, len(good), good), framed(0, len(good), good)...),
		"endless zeros":    make([]byte, 1<<20),
		"unknown field 99": framed(0, len(good)+3, protowire.AppendVarint(protowire.AppendTag(bytes.Clone(good), 99, protowire.VarintType), 1)),
	} {
		if got := s.raw(body, method); got == codes.OK {
			t.Errorf("%s got %v", name, got)
		}
	}
	if got := s.raw(framed(0, len(good), good), method, "Grpc-Encoding", "lzma"); got == codes.OK {
		t.Errorf("a foreign compression got %v", got)
	}
}

// TestUnknownFieldsAreRefused: a node that does not know what is asked for does
// not do the half of it.
func TestUnknownFieldsAreRefused(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	nodes, storage := v1.NewNodeServiceClient(s.root()), v1.NewStorageServiceClient(s.root())
	unknown := protowire.AppendVarint(protowire.AppendTag(nil, 77, protowire.VarintType), 1)
	drain := &v1.DrainNodeRequest{Name: "node1"}
	drain.ProtoReflect().SetUnknown(unknown)
	if e := wantCode(t, second(nodes.DrainNode(s.ctx(), drain)), codes.InvalidArgument); !strings.Contains(e.GetMessage(), "DrainNodeRequest") {
		t.Errorf("got %v", e)
	}
	inner := &v1.CreateVolumeRequest{Volume: &v1.Volume{Name: "x", Pool: "fast", SizeBytes: 1 << 30}}
	inner.GetVolume().ProtoReflect().SetUnknown(unknown)
	wantCode(t, second(storage.CreateVolume(s.ctx(), inner)), codes.InvalidArgument)
	for task := range fsm.Tasks.All(s.f.Read()) {
		t.Errorf("there is a task %s", task.Name)
	}
}

func TestMetadataIsBounded(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	nodes := v1.NewNodeServiceClient(s.root())
	var many []string
	for i := range grpcd.MetadataMax + 1 {
		many = append(many, "k"+strings.Repeat("x", i), "v")
	}
	if e := wantCode(t, second(nodes.ListNodes(s.ctx(many...), &v1.ListNodesRequest{})), codes.InvalidArgument); !strings.Contains(e.GetMessage(), "metadata") {
		t.Errorf("got %v", e)
	}
	if _, err := nodes.ListNodes(s.ctx("big", strings.Repeat("x", 2*httpd.HeaderBytesMax)), &v1.ListNodesRequest{}); err == nil {
		t.Error("64 KiB of metadata passed")
	}
	if _, err := nodes.ListNodes(s.ctx(), &v1.ListNodesRequest{}); err != nil {
		t.Errorf("a call after those: %v", err)
	}
	for _, id := range []string{"", "a b", strings.Repeat("x", 113), "ü"} {
		ctx := metadata.NewOutgoingContext(s.ctx(), metadata.MD{"idempotency-key": {id}})
		if _, err := nodes.RegisterNode(ctx, &v1.RegisterNodeRequest{}); err == nil {
			t.Errorf("the request ID %q passed", id)
		}
	}
	wantCode(t, second(nodes.RegisterNode(s.ctx("idempotency-key", "a", "idempotency-key", "b"), &v1.RegisterNodeRequest{})), codes.InvalidArgument)
}

func TestPagesAndStrangeRequestsAreNoCalls(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	const method = "/debvisor.v1.NodeService/ListNodes"
	for _, header := range []string{"Origin", "Sec-Fetch-Site", "Sec-Fetch-Mode"} {
		if got := s.raw(make([]byte, 5), method, header, "https://evil.example"); got != codes.PermissionDenied {
			t.Errorf("with %s: got %v", header, got)
		}
	}
	for media, want := range map[string]int{"application/grpc-web": 401, "application/grpcx": 401, "text/plain": 401} {
		req, err := http.NewRequest(http.MethodPost, s.ts.URL+"/v1/nodes", strings.NewReader("x"))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", media)
		resp, err := s.ts.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: got %d, want %d", media, resp.StatusCode, want)
		}
	}
	for _, path := range []string{"/", "/x", "/debvisor.v1.NodeService/None", "/debvisor.v1.None/ListNodes", "/debvisor.v1.NodeService/ListNodes/", "/grpc.channelz.v1.Channelz/GetServers"} {
		if got := s.raw(make([]byte, 5), path); got != codes.Unimplemented {
			t.Errorf("%s: got %v", path, got)
		}
		if got := s.raw(make([]byte, 5), path, "Authorization", "Bearer x"); got != codes.Unauthenticated {
			t.Errorf("%s without a good key: got %v", path, got)
		}
	}
	// A path that means a method only after decoding is none, and needs a key too.
	if got := s.raw(make([]byte, 5), "/debvisor.v1.NodeService%2FListNodes", "Authorization", "Bearer x"); got != codes.Unauthenticated {
		t.Errorf("an escaped path: got %v", got)
	}
}

func TestReflectionNeedsAKeyAndNoLongerAnswersWithout(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	ask := func(conn *grpc.ClientConn) (reflectionv1.ServerReflection_ServerReflectionInfoClient, error) {
		t.Helper()
		stream, err := reflectionv1.NewServerReflectionClient(conn).ServerReflectionInfo(s.ctx())
		if err != nil {
			t.Fatal(err)
		}
		if err := stream.Send(&reflectionv1.ServerReflectionRequest{MessageRequest: &reflectionv1.ServerReflectionRequest_ListServices{}}); err != nil && !errors.Is(err, io.EOF) { // Recv tells why it ended
			t.Fatal(err)
		}
		_, err = stream.Recv()
		return stream, err
	}
	if _, err := ask(s.dial("")); status.Code(err) != codes.Unauthenticated {
		t.Fatalf("without a key: %v", err)
	}
	stream, err := ask(s.dial(s.key("tool", api.RoleViewer)))
	if err != nil {
		t.Fatal(err)
	}
	symbol := &reflectionv1.ServerReflectionRequest{MessageRequest: &reflectionv1.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: "debvisor.v1.StorageService"}}
	if err := stream.Send(symbol); err != nil {
		t.Fatal(err)
	}
	got, err := stream.Recv()
	if err != nil || len(got.GetFileDescriptorResponse().GetFileDescriptorProto()) == 0 {
		t.Fatalf("got %v, %v", got, err)
	}
	s.do(fsm.DeleteKey.Entry(fsm.KeyDelete{Name: "tool"}))
	if err := stream.Send(symbol); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); status.Code(err) != codes.Unauthenticated {
		t.Fatalf("with a revoked key: %v", err)
	}
}

func TestHealthSaysWhetherTheNodeServes(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	health := healthv1.NewHealthClient(s.dial(""))
	for _, service := range []string{"", "debvisor.v1.NodeService"} {
		if got, err := health.Check(s.ctx(), &healthv1.HealthCheckRequest{Service: service}); err != nil || got.GetStatus() != healthv1.HealthCheckResponse_SERVING {
			t.Fatalf("%q: got %v, %v", service, got, err)
		}
	}
	wantCode(t, second(health.Check(s.ctx(), &healthv1.HealthCheckRequest{Service: "none"})), codes.NotFound)
	if all, err := health.List(s.ctx(), &healthv1.HealthListRequest{}); err != nil || len(all.GetStatuses()) < 7 {
		t.Fatalf("got %v, %v", all, err)
	}
	watch, err := health.Watch(s.ctx(), &healthv1.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	next := func(want healthv1.HealthCheckResponse_ServingStatus) {
		t.Helper()
		if got, err := watch.Recv(); err != nil || got.GetStatus() != want {
			t.Fatalf("got %v, %v, want %v", got, err, want)
		}
	}
	next(healthv1.HealthCheckResponse_SERVING)
	s.mu.Lock()
	s.notReady = []string{"the disk is full"}
	s.mu.Unlock()
	next(healthv1.HealthCheckResponse_NOT_SERVING)
	if got, err := health.Check(s.ctx(), &healthv1.HealthCheckRequest{}); err != nil || got.GetStatus() != healthv1.HealthCheckResponse_NOT_SERVING {
		t.Fatalf("got %v, %v", got, err)
	}
	unknown, err := health.Watch(s.ctx(), &healthv1.HealthCheckRequest{Service: "none"})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := unknown.Recv(); err != nil || got.GetStatus() != healthv1.HealthCheckResponse_SERVICE_UNKNOWN {
		t.Fatalf("got %v, %v", got, err)
	}
	close(s.shutdown)
	if _, err := watch.Recv(); status.Code(err) != codes.Unavailable {
		t.Fatalf("got %v", err)
	}
}

// TestACallWithoutADeadlineGetsTheServers: and the HTTP API sees it.
func TestACallWithoutADeadlineGetsTheServers(t *testing.T) {
	t.Parallel()
	c := newFake(t)
	c.requests = func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if _, ok := r.Context().Deadline(); !ok {
				t.Errorf("%s came without a deadline", r.URL.Path)
			}
			if r.Header.Get("User-Agent") == "" {
				t.Errorf("%s does not say what client it came from", r.URL.Path)
			}
			deadline, _ := r.Context().Deadline()
			if left := time.Until(deadline); left > grpcd.CallTimeout {
				t.Errorf("%v are left", left)
			}
			h.ServeHTTP(w, r)
		})
	}
	s := c.serve()
	nodes := v1.NewNodeServiceClient(s.root())
	if _, err := nodes.ListNodes(context.Background(), &v1.ListNodesRequest{}); err != nil {
		t.Fatal(err)
	}
}

// TestACallThatLastsTooLongIsToldSo: a read may be repeated; of a change it is said
// that its outcome is not known.
func TestACallThatLastsTooLongIsToldSo(t *testing.T) {
	t.Parallel()
	c := newFake(t)
	c.requests = func(http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
			w.WriteHeader(http.StatusGatewayTimeout)
			_, _ = io.WriteString(w, `{"code":"unknown","message":"the change was sent"}`)
		})
	}
	s := c.serve()
	s.grpc.SetCallTime(time.Second)
	nodes := v1.NewNodeServiceClient(s.root())
	if e := wantCode(t, second(nodes.ListNodes(context.Background(), &v1.ListNodesRequest{})), codes.Unavailable); e.GetNext() != "try again" {
		t.Errorf("a read: %v", e)
	}
	if e := wantCode(t, second(nodes.DrainNode(context.Background(), &v1.DrainNodeRequest{Name: "node1"})), codes.DeadlineExceeded); e.GetCode() != "unknown" {
		t.Errorf("a change: %v", e)
	}
}

// TestAHandlerThatPanicsIsInternal: and shows nothing.
func TestAHandlerThatPanicsIsInternal(t *testing.T) {
	t.Parallel()
	c := newFake(t)
	c.requests = func(http.Handler) http.Handler {
		return http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/node1") {
				panic("secret of the machine")
			}
			panic(http.ErrAbortHandler)
		})
	}
	s := c.serve()
	nodes := v1.NewNodeServiceClient(s.root())
	for _, name := range []string{"node1", "node2"} {
		err := second(nodes.GetNode(s.ctx(), &v1.GetNodeRequest{Name: name}))
		if e := wantCode(t, err, codes.Internal); strings.Contains(err.Error(), "secret") || e.GetCode() != "internal" {
			t.Errorf("got %v", err)
		}
	}
}

func TestOnlyGzipIsSpoken(t *testing.T) {
	t.Parallel()
	if encoding.GetCompressor("gzip") == nil || encoding.GetCompressor("snappy") != nil {
		t.Fatal("other compressions than gzip are registered")
	}
}

// TestLargeAnswersShareTheirRoom: many large lists at once do not fill the memory,
// and what an answer took is given back, however it ended.
func TestLargeAnswersShareTheirRoom(t *testing.T) {
	t.Parallel()
	c := newFake(t)
	waiting, release := make(chan struct{}), make(chan struct{})
	c.requests = func(http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Debvisor-Index", "1")
			if strings.HasPrefix(r.URL.Path, "/v1/tasks") {
				_, err := w.Write(bytes.Repeat([]byte(" "), grpcd.AnswerBytesMax+1))
				if err == nil {
					t.Error("more than an answer may have was taken")
				}
				panic(http.ErrAbortHandler)
			}
			if _, err := w.Write(bytes.Repeat([]byte(" "), 600<<10)); err != nil {
				panic(http.ErrAbortHandler)
			}
			waiting <- struct{}{}
			<-release
			_, _ = io.WriteString(w, `{"items":[]}`)
		})
	}
	s := c.serve()
	taken := s.grpc.SetAnswersMax(1 << 20)
	nodes := v1.NewNodeServiceClient(s.root())
	first := make(chan error, 1)
	go func() { first <- second(nodes.ListNodes(s.ctx(), &v1.ListNodesRequest{})) }()
	<-waiting
	e := wantCode(t, second(nodes.ListNodes(s.ctx(), &v1.ListNodesRequest{})), codes.ResourceExhausted)
	if !strings.Contains(e.GetMessage(), "1048576") {
		t.Errorf("got %v", e)
	}
	close(release)
	if err := <-first; err != nil {
		t.Error(err)
	}
	e = wantCode(t, second(v1.NewTaskServiceClient(s.root()).ListTasks(s.ctx(), &v1.ListTasksRequest{})), codes.ResourceExhausted)
	if !strings.Contains(e.GetNext(), "limit") {
		t.Errorf("got %v", e)
	}
	if n := taken(); n != 0 {
		t.Errorf("%d bytes are still taken", n)
	}
}

// TestNothingOfAStrangerIsRead: who brings neither key nor certificate is refused
// before the message has come.
func TestNothingOfAStrangerIsRead(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	slow, write := io.Pipe()
	defer func() { _ = write.Close() }()
	req, err := http.NewRequestWithContext(s.ctx(), http.MethodPost, s.ts.URL+"/debvisor.v1.NodeService/ListNodes", slow)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/grpc")
	resp, err := s.ts.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if got := resp.Header.Get("Grpc-Status"); got != "16" {
		t.Fatalf("got status %q", got)
	}
}

// TestAListOfEmptyMessagesIsNotDecoded runs alone, since it measures memory.
func TestAListOfEmptyMessagesIsNotDecoded(t *testing.T) {
	s := newServer(t)
	vms := v1.NewVMServiceClient(s.root())
	request := &v1.CreateVMRequest{Vm: &v1.VM{Name: "web", Disks: slices.Repeat([]*v1.Disk{{}}, 80_000)}}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := vms.CreateVM(s.ctx(), request)
	runtime.ReadMemStats(&after)
	wantCode(t, err, codes.InvalidArgument)
	if took := after.TotalAlloc - before.TotalAlloc; took > 8<<20 {
		t.Errorf("it took %d MiB", took>>20)
	}
}
