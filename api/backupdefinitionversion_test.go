package api_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAClusterAtVersion3CanStoreANewerBackupDefinition(t *testing.T) {
	t.Parallel()
	d := &api.BackupDefinition{Volumes: []api.Volume{{SizeBytes: api.MiB, SetAside: &api.VolumeSetAside{}}}}
	if v := d.ForVersion(3).Volumes[0]; v.SetAside != nil || v.SizeBytes != api.MiB {
		t.Errorf("at version 3: %+v", v)
	}
	if d.ForVersion(4).Volumes[0].SetAside == nil {
		t.Error("version 4 lost a field")
	}
}
