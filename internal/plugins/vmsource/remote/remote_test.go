package remote

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/coder/websocket"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/plugins/vmsource"
)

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
	request := Request{Files: []File{{Name: "disk", SizeBytes: int64(len(disk))}}}
	_, err = Serve(t.Context(), conn, request, vmsource.MapFS{"disk": bytes.NewReader(disk)}, func(Message) {})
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
