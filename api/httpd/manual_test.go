package httpd_test

import (
	"io"
	"net/http"
	"testing"

	"github.com/debvisor/debvisor/api/httpd"
)

func TestTheManualIsServedBesideThePanelWithoutAKey(t *testing.T) {
	t.Parallel()
	named := func(name string) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, name) })
	}
	s := newServer(t, func(c *httpd.Config) {
		c.Panel = named("panel")
		c.Manual = named("manual")
	})
	for path, want := range map[string]string{
		"/manual": "manual", "/manual/": "manual", "/manual/guide/vms.html": "manual",
		"/": "panel", "/manuals": "panel", "/vms/default/manual": "panel",
	} {
		got := s.want(200, "GET", path, "", "Authorization", "")
		if string(got.body) != want || got.header.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s: got %q with %v, want the %s and nosniff", path, got.body, got.header, want)
		}
	}
}
