//go:build linux

package cli

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport"
)

func TestAnExportCarriesTheFirmwareState(t *testing.T) {
	t.Parallel()
	u, dir := userOfDev(t, t.TempDir()), t.TempDir()
	export := func(name string) (manifest exported) {
		u.saysWithout("vm export win -o json --out "+filepath.Join(dir, name), "images", `"tpm": "`)
		raw, err := os.ReadFile(filepath.Join(dir, name, exportManifest))
		if err != nil || json.Unmarshal(raw, &manifest) != nil {
			t.Fatalf("%s: %v", raw, err)
		}
		return manifest
	}
	u.must("vm create win --memory 64MiB --disk 1MiB --tpm --firmware uefi")
	u.must("vm stop win --force")
	manifest := export("first")
	want := &api.FirmwareState{UEFI: bytes.Repeat([]byte{0xff}, 528<<10), TPM: make([]byte, 8<<10)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(want.TPM)
	manifest.Firmware = want
	raw, err := json.Marshal(manifest)
	if err != nil {
		t.Fatal(err)
	}
	writeIn(t, filepath.Join(dir, "first"), exportManifest, string(raw))
	u.must("vm delete win --purge --yes")
	u.must("vm import " + filepath.Join(dir, "first"))

	if !reflect.DeepEqual(export("unstarted").Firmware, want) {
		t.Error("the state was lost before the first start")
	}
	u.must("vm start win")
	if !reflect.DeepEqual(export("running").Firmware, want) {
		t.Error("the running guest has another state")
	}

	u.must("vm create bare --memory 64MiB --tpm")
	viewer := u.withNewKey("watcher --role viewer")
	for _, path := range []string{"/v1/vms/win/firmware-state", "/v1/vms/bare/export-manifest"} {
		c, err := viewer.app().client()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Call(t.Context(), http.MethodGet, path, nil, nil, &vmimport.ExportStatus{}); api.CodeOf(err) != api.CodeForbidden {
			t.Errorf("%s for a viewer: got %v", path, err)
		}
	}
}
