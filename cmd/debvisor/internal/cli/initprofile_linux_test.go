package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAStorageProfileUsesOnlyWhatExists(t *testing.T) {
	t.Parallel()
	const monitors = `{"mons":[{"public_addrs":{"addrvec":[{"type":"v2","addr":"127.0.0.1:3300"},{"type":"v1","addr":"127.0.0.1:6789"}]}}]}`
	for _, c := range []struct {
		flags                storageProfile
		file, datasets, want string
	}{
		{want: "[]"},
		{flags: storageProfile{name: "dir"}, file: "nonsense", want: "[]"},
		{file: "\ufeffZFS\r\n", datasets: "tank\ntank/vms\n", want: "[zfs:tank/vms:true]"},
		{file: "# site\nexport PROFILE=\"mixed\"", datasets: "a/debvisor", want: "[ceph:vms:true zfs:a/debvisor:] [127.0.0.1:3300]"},
		{flags: storageProfile{name: "zfs", dataset: "a/b"}, datasets: "a/vms\na/b", want: "[zfs:a/b:true]"},
		{flags: storageProfile{name: "zfs", dataset: "a/b"}, datasets: "a/vms", want: "no ZFS dataset a/b"},
		{file: "zfs", datasets: "vms", want: "zfs create"},
		{file: "zfs", datasets: "a/vms\nb/vms", want: "a/vms, b/vms; choose one"},
		{flags: storageProfile{name: "ceph", ceph: api.RBDPool{CephPool: "gone"}}, want: "cannot open the Ceph pool gone"},
		{flags: storageProfile{dataset: "a/b"}, want: "--dataset requires"},
		{flags: storageProfile{name: "lvm"}, want: `invalid value "lvm"`},
		{file: "lvm", want: `:1: invalid profile "lvm"`},
		{file: "zfs\nceph", want: ":2: both zfs and ceph"},
	} {
		c.flags.probe = func(_ context.Context, argv ...string) (string, error) {
			if slices.Contains(argv, "--pool=gone") {
				return "", errors.New("no such pool")
			}
			return map[string]string{"zfs": c.datasets, "ceph": monitors}[argv[0]], nil
		}
		pools, err := c.flags.pools(t.Context(), writeFile(t, c.file))
		var found []string
		for _, p := range pools {
			found = append(found, p.Name+":"+p.Place()+":"+p.Labels[defaultPoolLabel])
		}
		got := fmt.Sprint(found, c.flags.ceph.Monitors)
		if err != nil && !strings.Contains(err.Error(), c.want) || err == nil && !strings.HasPrefix(got, c.want) {
			t.Errorf("%q: got %s, %v; want %s", c.file, got, err, c.want)
		}
	}
}
