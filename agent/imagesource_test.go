package agent_test

import (
	"bytes"
	"compress/gzip"
	"crypto/sha512"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func packedDisk(t testing.TB) (disk, packed []byte) {
	disk = bytes.Repeat([]byte("disk\x00"), 1<<12*100)
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(disk); errors.Join(err, w.Close()) != nil {
		t.Fatal(err)
	}
	return disk, b.Bytes()
}

func TestAPublishedImageIsUnpackedOnceAndReachesOtherNodes(t *testing.T) {
	t.Parallel()
	l, hosts := newLog(t, "node1", "node2")
	for _, h := range hosts {
		h.change = func(c *agent.Config) { c.Outbound = http.DefaultClient }
		h.start()
	}
	l.must(t, fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionMax}))
	h := hosts["node1"]
	disk, packed := packedDisk(t)
	sums := newMirror(t, fmt.Appendf(nil, "%x  disk.raw.gz\n%x  moved.raw.gz\n", sha512.Sum512(packed), sha512.Sum512(disk)))
	m, page := newMirror(t, packed), newMirror(t, []byte("<html>Sign in</html>"))

	image, task := h.fromURL("tiny", api.Image{URL: m.URL + "/disk.raw.gz?token=1", Checksum: sums.URL})
	h.untilTask(task, api.TaskDone)
	web := vm("web")
	web.Disks = []api.Disk{{Name: "root", Image: "tiny"}}
	hosts["node2"].run(web)
	hosts["node2"].wantImage(image, disk)
	if asked := m.asked(); len(asked) != 1 {
		t.Errorf("the mirror was asked %d times, want once", len(asked))
	}

	for i, c := range []struct{ url, want string }{
		{m.URL + "/moved.raw.gz", "checksum mismatch"}, {m.URL + "/unknown.gz", "does not list"}, {page.URL + "/disk.raw.gz", "an HTML page"},
	} {
		_, task := h.fromURL(fmt.Sprint("bad", i), api.Image{URL: c.url, Checksum: sums.URL})
		h.untilTask(task, api.TaskFailed)
		if err := fsm.Tasks.Get(l.f.Read(), task).Error; !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.url, err, c.want)
		}
	}
}
