package remote

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/coder/websocket"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

// sparse is a file whose zeros are holes.
type sparse struct {
	*bytes.Reader
	disk []byte
}

func (s sparse) NextData(offset int64) (start, end int64, err error) {
	rest := bytes.TrimLeft(s.disk[offset:], "\x00")
	data, _, _ := bytes.Cut(rest, []byte{0})
	start = int64(len(s.disk) - len(rest))
	return start, start + int64(len(data)), nil
}

// serveTo serves one file named disk to a node, and returns the client's error.
func serveTo(t *testing.T, disk []byte, node func(*Files)) error {
	t.Helper()
	ended := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer close(ended)
		conn, err := websocket.Accept(w, r, nil)
		if err != nil {
			t.Error(err)
			return
		}
		defer func() { _ = conn.Close(websocket.StatusNormalClosure, "") }()
		files, err := Receive(r.Context(), conn)
		if err != nil {
			t.Error(err)
			return
		}
		defer files.Close()
		node(files)
		_ = files.Send(Message{Done: &Result{}})
	}))
	defer server.Close()
	conn, _, err := websocket.Dial(t.Context(), server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	request := Request{Files: []File{{Name: "disk", SizeBytes: int64(len(disk)), Sparse: true}}}
	_, err = Serve(t.Context(), conn, request, vmsource.MapFS{"disk": sparse{bytes.NewReader(disk), disk}}, func(Message) {})
	<-ended
	return err
}

func TestAReadSpansMessagesAndEndsWithTheFile(t *testing.T) {
	t.Parallel()
	disk := bytes.Repeat([]byte("odd"), ReadBytesMax)
	err := serveTo(t, disk, func(files *Files) {
		f, _ := files.Open("disk")
		got := make([]byte, len(disk))
		if n, err := f.ReadAt(got, 7); !errors.Is(err, io.EOF) || !bytes.Equal(got[:n], disk[7:]) {
			t.Errorf("got %d bytes and %v", n, err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestReadAheadReturnsTheFileForAnyOrderOfReads(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	anySize := func() int { return 1 + random.IntN(1<<(8+random.IntN(14))) }
	var disk []byte
	for len(disk) < 24*ReadBytesMax {
		disk = append(disk, make([]byte, anySize())...)
		for range anySize() {
			disk = append(disk, byte(1+len(disk)%251))
		}
	}
	err := serveTo(t, disk, func(files *Files) {
		f, _ := files.Open("disk")
		offset, ahead := 0, 0
		for range 400 {
			offset = (offset + len(disk) + anySize()*[]int{0, 0, 0, 1, -1}[random.IntN(5)]) % len(disk)
			got := bytes.Repeat([]byte{0xff}, min(anySize(), len(disk)-offset))
			if _, err := f.ReadAt(got, int64(offset)); err != nil || !bytes.Equal(got, disk[offset:offset+len(got)]) {
				t.Errorf("%d bytes at %d differ: %v", len(got), offset, err)
			}
			offset += len(got)
			ahead = max(ahead, len(files.ahead.chunks))
		}
		if ahead != chunksAheadMax {
			t.Errorf("at most %d chunks were requested ahead", ahead)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestTheClientServesOnlyWhatItOffers(t *testing.T) {
	t.Parallel()
	for _, r := range []Range{{"remote_test.go", 0, 1}, {"disk", 2, 3}, {"disk", -1, 1}, {"disk", 0, -1}} {
		err := serveTo(t, []byte("data"), func(files *Files) { _ = files.Send(Message{Read: &r}) })
		if api.CodeOf(err) != api.CodeForbidden {
			t.Errorf("%v: got %v", r, err)
		}
	}
}

func FuzzClientMessages(f *testing.F) {
	f.Add([]byte(`{"files":[{"name":"a","size_bytes":1}],"main":"a"}`))
	f.Add([]byte(`[[10,20],[30,100]]`))
	f.Add([]byte(`[[10,10],[5,200]]`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		_, _ = parseRequest(raw)
		ranges, _ := parseRanges(bytes.NewReader(raw), 10, 100)
		for _, r := range ranges {
			if r[0] < 10 || r[0] >= r[1] || r[1] > 100 {
				t.Errorf("%v passes", r)
			}
		}
	})
}
