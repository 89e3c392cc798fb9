package spec

import "github.com/debvisor/debvisor/api"

func poolBlock() *block {
	b := kindBlock(api.KindPool,
		attribute{name: "driver", fallback: api.PoolDir},
		attribute{name: "path"},
		attribute{name: "shared", shape: boolean},
		attribute{name: "device"},
		attribute{name: "nfs"},
		attribute{name: "mount_options", shape: texts},
		attribute{name: "revoke_locks", shape: boolean},
		attribute{name: "declared_encrypted", shape: boolean},
		attribute{name: "nodes", shape: texts},
		attribute{name: "reserve", field: "reserve_bytes", shape: size},
		attribute{name: "copies", shape: integer},
		attribute{name: "overcommit", shape: float})
	b.blocks = []block{
		{name: "rbd", field: "rbd", attrs: []attribute{{name: "monitors", shape: texts}, {name: "ceph_pool"}, {name: "namespace"},
			{name: "user"}, {name: "keyring"}}},
		{name: "lvm", field: "lvm", attrs: []attribute{{name: "volume_group"}, {name: "thin_pool"}}},
		{name: "zfs", field: "zfs", attrs: []attribute{{name: "dataset"}}},
		{name: "san", field: "san", attrs: []attribute{{name: "volume_group"}, {name: "maintenance", shape: boolean}}},
	}
	return b
}
