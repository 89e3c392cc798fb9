package fsm

import (
	"time"

	iradix "github.com/hashicorp/go-immutable-radix"
	"github.com/hashicorp/go-memdb"

	"github.com/debvisor/debvisor/api"
)

const systemTable = "system"

// system is the state that belongs to no kind. It is one row, replaced with
// every batch, so that a view of the tables always has the index they are at.
type system struct {
	Index          uint64    `json:"index"`
	Time           time.Time `json:"time"`
	ClusterVersion uint32    `json:"cluster_version"`
	Chain          api.Hash  `json:"chain"`
	Quiet          api.Hash  `json:"quiet"` // digest of the quiet entries since the last record
	Rows           rowSum    `json:"rows"`

	counts map[string]int // rows by kind, activeTasks and quotaTenants; follows from the rows
	usage  *iradix.Tree   // api.Usage by tenant, in a tree so that a change copies little; follows from the rows
	room   *room          // follows from the nodes and the settings; nil: not looked at

	complianceRules []*api.ComplianceRule // a cache of their table; nil: not read yet

	changed uint64 // index of the last entry other than renewals that this process has applied
}

// activeTasks is under which name the tasks that have not ended are counted.
const activeTasks = "task active"

// suspendedTenants is under which name the tenants that have a suspension of their own are counted.
const suspendedTenants = "tenant suspended"

// share is what a row adds to counts and usage beside being one of its kind.
type share struct {
	also   string // activeTasks, quotaTenants or neither
	tenant string
	used   api.Usage

	priced, licensed, suspended bool // of a tenant
}

func shareOf(counted anyRow) (s share) {
	switch r := counted.(type) {
	case *row[api.NodeLease]: // the most frequent
		return share{}
	case *row[api.Task]:
		if !r.value.Ended() {
			s.also = activeTasks
			s.tenant, s.used, _ = usageOf(counted)
		}
	case *row[api.Tenant]:
		if r.value.Quota != nil {
			s.also = quotaTenants
		}
		s.priced, s.licensed = r.value.Price != nil, r.value.LicenseRequired
		s.suspended = r.value.Suspension != nil
	case *row[api.Backup]:
		s.tenant = r.value.Tenant
		s.used = usageOfBackup(&r.value)
	default:
		s.tenant, s.used, _ = usageOf(counted)
	}
	return s
}

// count takes a row in (by 1) or out (by -1).
func (s *system) count(kind string, counted anyRow, by int) {
	s.counts[kind] += by
	its := shareOf(counted)
	if its.also != "" {
		s.counts[its.also] += by
	}
	if its.priced {
		s.counts[pricedTenants] += by
	}
	if its.licensed {
		s.counts[licensedTenants] += by
	}
	if its.suspended {
		s.counts[suspendedTenants] += by
	}
	if its.used == (api.Usage{}) {
		return
	}
	sum := s.used(its.tenant)
	sum.Add(its.used, int64(by))
	if sum == (api.Usage{}) {
		s.usage, _, _ = s.usage.Delete([]byte(its.tenant))
	} else {
		s.usage, _, _ = s.usage.Insert([]byte(its.tenant), sum)
	}
}

func (s *system) used(tenant string) api.Usage {
	stored, _ := s.usage.Get([]byte(tenant))
	usage, _ := stored.(api.Usage)
	return usage
}

func systemSchema() *memdb.TableSchema {
	return &memdb.TableSchema{Name: systemTable, Indexes: map[string]*memdb.IndexSchema{
		indexID: {Name: indexID, Unique: true, Indexer: keyIndexer{func(any) string { return systemTable }}},
	}}
}

func readSystem(txn *memdb.Txn) *system {
	raw, err := txn.First(systemTable, indexID, systemTable)
	if err != nil {
		panic(err)
	}
	if raw == nil {
		return &system{ClusterVersion: VersionMin, counts: map[string]int{}, usage: iradix.New()}
	}
	return raw.(*system)
}
