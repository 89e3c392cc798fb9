package daemon_test

import (
	"errors"
	"io/fs"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

func TestTheAPIReceivesThePartsOfEveryService(t *testing.T) {
	t.Parallel()
	var config httpd.Config
	daemon.Services{
		{Backend: "first"},
		{},
		{Backend: "second", ConfigureAPI: func(c *httpd.Config) { c.CatalogMirror = "mirror" }},
	}.ConfigureAPI(&config)
	if !slices.Equal(config.Backends, []any{"first", "second"}) || config.CatalogMirror != "mirror" {
		t.Errorf("got the backends %v and the mirror %q", config.Backends, config.CatalogMirror)
	}
}

func TestEveryServiceIsClosedAfterAFailure(t *testing.T) {
	t.Parallel()
	err := daemon.Services{{Close: func() error { return fs.ErrClosed }}, {}, {Close: func() error { return fs.ErrPermission }}}.Close()
	if !errors.Is(err, fs.ErrClosed) || !errors.Is(err, fs.ErrPermission) {
		t.Errorf("got %v, want both failures", err)
	}
}
