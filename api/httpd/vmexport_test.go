package httpd_test

import (
	"testing"

	"github.com/debvisor/debvisor/internal/service/vmimport"
)

func TestAnExportHasAManifestOnlyWhenNoDiskIsMissing(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "POST", "/v1/vms", `{"name":"web","cpus":1,"memory_bytes":134217728,"disks":[{"name":"root","size_bytes":1073741824}]}`)
	s.want(201, "POST", "/v1/vms", `{"name":"diskless","cpus":1,"memory_bytes":134217728}`)
	var current, earlier, diskless vmimport.ExportStatus
	s.want(200, "GET", "/v1/vms/web/export-manifest", "").into(t, &current)
	s.want(200, "GET", "/v1/vms/web/export-manifest?snapshot=monday", "").into(t, &earlier)
	if current.Manifest != nil || len(current.Missing) != 1 || len(earlier.Missing) != 1 {
		t.Fatalf("got %+v and %+v, want one missing image each", current, earlier)
	}
	if current.Missing[0].Image == earlier.Missing[0].Image {
		t.Error("a snapshot shares its image with the current disk")
	}
	s.want(200, "GET", "/v1/vms/diskless/export-manifest", "").into(t, &diskless)
	if m := diskless.Manifest; m == nil || m.VM.ID != "" || m.VM.Tenant != "" || m.VM.On() {
		t.Errorf("the manifest %+v is not portable", m)
	}
	s.want(404, "GET", "/v1/vms/none/export-manifest", "")
	s.want(201, "POST", "/v1/tenants", `{"name":"lab"}`)
	s.as("other", `"role":"admin","tenants":["lab"]`)(404, "GET", "/v1/vms/web/export-manifest?tenant=default", "")
}
