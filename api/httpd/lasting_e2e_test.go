//go:build e2e

package httpd_test

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

// TestADownloadEndsWithinASecond: whatever takes the right away, and though the image
// comes through this node from another one, which says nothing more.
func TestADownloadEndsWithinASecond(t *testing.T) {
	t.Parallel()
	m := mute{gone: make(chan struct{}, 100)}
	s, _ := newBottomless(t, func(c *httpd.Config) { c.Images = m })
	for what, take := range map[string]func(name string){
		"key": func(name string) { s.do(fsm.DeleteKey.Entry(fsm.KeyDelete{Name: name})) },
		"role": func(name string) {
			s.want(200, "PUT", "/v1/roles/"+name, `{"rules":[{"verbs":["read"],"kinds":["vm"]}]}`, "If-Match", tagOfRole(s, name))
		},
		"owner": func(name string) { s.account(name, `"roles":["admin"],"disabled":true`) },
	} {
		tries := 0
		soon(t, "the end of a download without its "+what, func() time.Duration {
			tries++
			name := what + u(uint64(tries))
			s.want(201, "PUT", "/v1/roles/"+name, `{"rules":[{"verbs":["read"],"kinds":["image"]}]}`)
			s.account(name, `"roles":["admin"]`)
			var key api.ShownSecret
			s.want(201, "POST", "/v1/api_keys", `{"name":"`+name+`","role":"`+name+`","owner":"`+name+`"}`).into(t, &key)
			resp, err := http.DefaultTransport.RoundTrip(s.request("GET", "/v1/images/web/content", "", "Authorization", "Bearer "+key.Key))
			if err != nil || resp.StatusCode != http.StatusOK {
				t.Fatalf("got %+v, %v", resp, err)
			}
			defer func() { _ = resp.Body.Close() }()
			if _, err := io.ReadFull(resp.Body, make([]byte, 1<<20)); err != nil {
				t.Fatal(err)
			}
			take(name)
			began := time.Now()
			if _, err := io.ReadFull(resp.Body, make([]byte, 1)); err == nil {
				t.Fatal("more came than there was")
			}
			<-m.gone
			return time.Since(began)
		})
	}
}
