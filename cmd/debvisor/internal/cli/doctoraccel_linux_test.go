package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
)

func TestDoctorFailsWithoutKVMOnlyIfAccelRequiresIt(t *testing.T) {
	t.Parallel()
	missing := func() check { return check{Name: "kvm", State: checkWarning} }
	for _, accel := range []string{"auto", "kvm", "tcg", "kmv"} {
		file := filepath.Join(t.TempDir(), "agent.hcl")
		if err := os.WriteFile(file, []byte(`accel = "`+accel+`"`), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := node.LoadConfig(file)
		if (err != nil) != (accel == "kmv") {
			t.Fatalf("accel = %s: %v", accel, err)
		}
		c.DataDir = t.TempDir()
		if got := checkAccel(&c, missing); (got.State == checkFailed) != (accel == "kvm") {
			t.Errorf("accel = %s: %+v", accel, got)
		}
	}
}
