package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// poolRow is a pool, and what its nodes last measured of it.
type poolRow struct {
	api.Pool
	Measured []measuredPool `json:"measured,omitzero"`
}

// measuredPool is a pool as one node sees it.
type measuredPool struct {
	Node string `json:"node"`
	api.PoolStatus
}

// fullest is what the node says that has least left; nil: none has measured it.
func (r *poolRow) fullest() *measuredPool {
	var worst *measuredPool
	for i := range r.Measured {
		if m := &r.Measured[i]; m.TotalBytes > 0 && (worst == nil || m.UsedPercent() > worst.UsedPercent()) {
			worst = m
		}
	}
	return worst
}

func (r *poolRow) used() string {
	m := r.fullest()
	if m == nil {
		return "-"
	}
	return fmt.Sprintf("%d %% of %s on %s", m.UsedPercent(), api.FormatSize(m.TotalBytes), m.Node)
}

func (r *poolRow) note() string {
	var out []string
	if r.SAN != nil && r.SAN.Maintenance {
		out = append(out, "in maintenance")
	}
	for _, m := range r.Measured {
		if text := cmp.Or(m.Reason, m.Mount.Unsafe, m.Warning); text != "" {
			out = append(out, m.Node+": "+text)
		}
	}
	return dash(strings.Join(out, "; "))
}

func pools() *noun[poolRow] {
	kind, _ := api.LookupKind(api.KindPool)
	n := &noun[poolRow]{kind: kind, word: kind.Name, many: "storage pools", watches: []string{api.KindPool, api.KindNode}}
	n.head = func(row *poolRow) *api.Meta { return &row.Meta }
	n.list, n.get = listPools, getPool
	n.remove = func(ctx context.Context, c *client.Client, tenant, name string, o ...client.Option) error {
		return client.Resource[api.Pool](c, api.KindPool).Delete(ctx, tenant, name, 0, o...)
	}
	n.columns = slices.Concat([]column[poolRow]{nameColumn(n.head),
		{title: "DRIVER", value: func(_ *app, p *poolRow) string { return p.Driver }},
		{title: "SHARED", value: func(_ *app, p *poolRow) string { return yesNo(p.SeenByAll()) }},
		{title: "LOCATION", wide: true, value: func(_ *app, p *poolRow) string { return cmp.Or(p.Place(), "(data directory)") }},
		{title: "NFS", wide: true, value: func(_ *app, p *poolRow) string { return dash(p.NFS) }},
		wideColumn("REVOKE LOCKS", func(p *poolRow) string { return yesNo(p.RevokeLocks) }),
		{title: "DEVICE", wide: true, value: func(_ *app, p *poolRow) string { return dash(p.Device) }},
		wideColumn("ENCRYPTION", (*poolRow).encryption),
		{title: "NODES", value: func(_ *app, p *poolRow) string {
			if len(p.Nodes) == 0 {
				return "all"
			}
			return strings.Join(p.Nodes, ",")
		}},
		{title: "USED", keep: true, value: func(_ *app, p *poolRow) string { return p.used() }},
		{title: "RESERVE", wide: true, value: func(_ *app, p *poolRow) string { return api.FormatSize(p.ReserveBytes) }},
		{title: "PARALLEL COPIES", wide: true, value: func(_ *app, p *poolRow) string { return fmt.Sprint(p.CopiesAtOnce()) }},
		{title: "OVERCOMMIT", wide: true, value: func(_ *app, p *poolRow) string {
			if p.Overcommit == 0 {
				return "-"
			}
			return fmt.Sprint(p.Overcommit)
		}},
		{title: "NOTE", value: func(_ *app, p *poolRow) string { return p.note() }},
	}, metaColumns(n.head))
	return n
}

func listPools(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[poolRow], error) {
	list, err := client.Resource[api.Pool](c, api.KindPool).All(ctx, o)
	if err != nil {
		return nil, err
	}
	read := client.ReadOptions{At: o.At, Stale: o.Stale}
	if o.At == 0 {
		read.MinIndex = list.Index
	}
	measured, err := measuredPools(ctx, c, read)
	if err != nil {
		return nil, err
	}
	out := &client.List[poolRow]{Index: list.Index}
	for _, p := range list.Items {
		out.Items = append(out.Items, poolRow{Pool: p, Measured: measured[p.Name]})
	}
	return out, nil
}

func getPool(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*poolRow, error) {
	p, _, err := client.Resource[api.Pool](c, api.KindPool).Get(ctx, tenant, name, o)
	if err != nil {
		return nil, err
	}
	o.Index, o.Wait = 0, 0
	measured, err := measuredPools(ctx, c, o)
	if err != nil {
		return nil, err
	}
	return &poolRow{Pool: *p, Measured: measured[name]}, nil
}

// measuredPools is what the nodes say of each pool. Who may not see nodes sees
// pools without.
func measuredPools(ctx context.Context, c *client.Client, o client.ReadOptions) (map[string][]measuredPool, error) {
	nodes, err := client.Resource[api.Node](c, api.KindNode).All(ctx, client.ListOptions{ReadOptions: o})
	if api.CodeOf(err) == api.CodeForbidden {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	out := map[string][]measuredPool{}
	for _, n := range nodes.Items {
		for _, p := range n.Pools {
			out[p.Pool] = append(out[p.Pool], measuredPool{Node: n.Name, PoolStatus: p})
		}
	}
	return out, nil
}

func poolCommand(a *app) *cobra.Command {
	n := pools()
	cmd := n.command(a, createPoolCommand(a), setUpPoolCommand(a), n.deleteCommand(a, ""), poolStatsCommand(a), mountsCommand(a, n))
	cmd.Short = "Manage storage pools (directory, NFS, SAN, Ceph, LVM, ZFS)"
	return cmd
}

func createPoolCommand(a *app) *cobra.Command {
	p := api.Pool{Driver: api.PoolDir}
	var reserve string
	var ceph api.RBDPool
	var lvm api.LVMPool
	var zfs api.ZFSPool
	return createCommand(a, &creation[api.Pool, *api.Pool]{
		kind: api.KindPool,
		then: a.awaitPool,
		example: "  debvisor pool create fast --path /srv/fast\n  debvisor pool create nas --nfs nas.example.com:/vms\n" +
			"  debvisor pool create ceph --driver rbd --monitor mon1 --ceph-pool vms --user u\n" +
			"  debvisor pool create thin --driver lvm-thin --volume-group vg0 --thin-pool t\n" +
			"  debvisor pool create san --driver san --volume-group vms\n" +
			"  debvisor pool create tank --driver zfs --dataset tank/vms\n" +
			"  debvisor pool setup vms --node node1 --disk S4EW01   # on a blank disk",
		flags: func(cmd *cobra.Command) {
			shareFlags(cmd, &p.NFS, &p.MountOptions)
			f := cmd.Flags()
			f.StringVar(&p.Driver, "driver", p.Driver, "storage driver: dir, rbd (Ceph), lvm-thin, zfs or san (shared LVM)")
			f.StringVar(&p.Path, "path", "", "absolute path on every node (default: inside the data directory)")
			f.BoolVar(&p.Shared, "shared", false,
				"the path is shared storage, e.g. NFS; it must be a mount point or contain a .debvisor-shared file")
			f.StringVar(&p.Device, "device", "", "SCSI device behind a shared pool, used to fence failed hosts (untested on real hardware)")
			f.BoolVar(&p.DeclaredEncrypted, "declared-encrypted", false,
				"declare that the NFS server, SAN or Ceph cluster encrypts its disks; this encrypts nothing")
			f.BoolVar(&p.RevokeLocks, "revoke-locks", false,
				"fail over from NFS in seconds, by revoking the locks of a node that has stopped reaching the server")
			f.StringSliceVar(&p.Nodes, "node", nil, "limit the pool to this node; may be repeated")
			f.IntVar(&p.Copies, "copies", 0, "number of volumes that a node copies into the pool concurrently (default 4)")
			f.Float64Var(&p.Overcommit, "overcommit", 0, "maximum ratio of total volume size to pool size (default: limited only by free space)")
			f.StringSliceVar(&ceph.Monitors, "monitor", nil, "Ceph monitor, as HOST or HOST:PORT; may be repeated (rbd driver)")
			f.StringVar(&ceph.CephPool, "ceph-pool", "", "name of the Ceph pool (rbd driver)")
			f.StringVar(&ceph.Namespace, "namespace", "", "namespace in the Ceph pool (rbd driver)")
			f.StringVar(&ceph.User, "user", "", `Ceph user, without the "client." prefix (rbd driver; default: no authentication)`)
			f.StringVar(&ceph.Keyring, "keyring", "", "keyring file on each node, for the rbd driver (default /etc/ceph/ceph.client.USER.keyring)")
			f.StringVar(&lvm.VolumeGroup, "volume-group", "", "LVM volume group on each node (lvm-thin and san drivers)")
			f.StringVar(&lvm.ThinPool, "thin-pool", "", "thin pool in the volume group (lvm-thin driver)")
			f.StringVar(&zfs.Dataset, "dataset", "", "ZFS dataset on each node that holds the volumes, e.g. tank/vms (zfs driver)")
			drivers := []string{api.PoolDir, api.PoolRBD, api.PoolLVMThin, api.PoolZFS, api.PoolSAN}
			_ = cmd.RegisterFlagCompletionFunc("driver", cobra.FixedCompletions(drivers, cobra.ShellCompDirectiveNoFileComp))
			f.StringVar(&reserve, "reserve", "", "free space that new volumes must leave, e.g. 10GiB")
			_ = cmd.RegisterFlagCompletionFunc("node", a.completeNames(nodes()))
		},
		build: func(_ context.Context, cmd *cobra.Command, _ *client.Client) (*api.Pool, error) {
			if cmd.Flags().Changed("nfs") && p.NFS == "" { // the pool would be local
				return nil, usage(cmd, "--nfs is empty; give HOST:/PATH")
			}
			if hint := driverHints[p.Driver]; hint != "" && p.NFS == "" {
				return nil, api.Invalid("driver", "there is no driver %s", p.Driver).Do("%s", hint)
			}
			// A flag of another driver is refused with the pool, not left out in silence.
			if p.Driver == api.PoolRBD || len(ceph.Monitors) > 0 || ceph.CephPool+ceph.Namespace+ceph.User+ceph.Keyring != "" {
				p.RBD = &ceph
			}
			if p.Driver == api.PoolSAN {
				p.SAN = &api.SANPool{VolumeGroup: lvm.VolumeGroup}
			}
			if p.Driver == api.PoolLVMThin || lvm.ThinPool != "" || lvm.VolumeGroup != "" && p.SAN == nil {
				p.LVM = &lvm
			}
			if p.Driver == api.PoolZFS || zfs.Dataset != "" {
				p.ZFS = &zfs
			}
			var err error
			p.ReserveBytes, err = sizeFlag("reserve", reserve)
			return &p, err
		},
	})
}

// sizeFlag reads a size that a flag gave; "" is 0.
func sizeFlag(name, s string) (int64, error) {
	if s == "" {
		return 0, nil
	}
	n, err := api.ParseSize(s)
	if err != nil {
		return 0, &usageError{err: api.AsError(err).At("--" + name)}
	}
	return n, nil
}
