package fsmtest

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func damageMakers() map[string]func(*Generator) fsm.Entry {
	return map[string]func(*Generator) fsm.Entry{
		fsm.ReportBackupDamage.Op(): (*Generator).backupDamage,
		fsm.ReportSalvage.Op():      (*Generator).salvage,
		fsm.ReportStoreProbe.Op():   (*Generator).storeProbe,
	}
}

func (g *Generator) backupDamage() fsm.Entry {
	node := cmp.Or(row(g, list(fsm.Nodes, g.view)), &api.Node{})
	b := cmp.Or(row(g, list(fsm.Backups, g.view)), &api.Backup{})
	return fsm.ReportBackupDamage.Entry(fsm.DamageReport{Node: node.Name, Epoch: node.Epoch, Store: b.Store, Tenant: b.Tenant,
		Checked: []fsm.BackupCheck{{Manifest: b.Manifest, Damage: pick(g, "", "a block is corrupt")}}})
}

func (g *Generator) salvage() fsm.Entry {
	replica := cmp.Or(row(g, list(fsm.Replicas, g.view)), &api.Replica{})
	node := cmp.Or(fsm.Nodes.Get(g.view, replica.Node), &api.Node{})
	return fsm.ReportSalvage.Entry(fsm.SalvageReport{Node: node.Name, Epoch: node.Epoch, VolumeID: replica.OfID,
		Salvage: api.Salvage{ZeroedBytes: api.MiB, Zeroed: []api.ByteRange{{LengthBytes: api.MiB}}}})
}

func (g *Generator) storeProbe() fsm.Entry {
	store := cmp.Or(row(g, list(fsm.BackupStores, g.view)), &api.BackupStore{})
	return fsm.ReportStoreProbe.Entry(fsm.StoreProbe{Name: store.Name, Revision: store.Modified, Outage: pick(g, "", "it is not mounted")})
}
