package lifecycle_test

type operation struct {
	run    func(*world)
	weight int  // occurrences in a scenario
	slow   bool // it waits for a lease to expire, so the gate omits it
}

var operations = map[string]operation{
	"write":    {run: (*world).write, weight: 14},
	"discard":  {run: (*world).discard, weight: 3},
	"power":    {run: (*world).togglePower, weight: 3},
	"rename":   {run: (*world).rename, weight: 2},
	"relabel":  {run: (*world).relabel, weight: 3},
	"clone":    {run: (*world).clone, weight: 2},
	"migrate":  {run: (*world).migrate, weight: 3},
	"add-disk": {run: (*world).addDisk, weight: 3},
	"grow":     {run: (*world).growDisk, weight: 3},
	"snapshot": {run: (*world).snapshot, weight: 3},
	"rollback": {run: (*world).rollBack, weight: 3},
	"trash":    {run: (*world).trashAndRestore, weight: 2},
	"delete":   {run: (*world).deleteCopy, weight: 1},
	"edit":     {run: (*world).editAndRevert, weight: 1},
	"apply":    {run: (*world).applyFiles, weight: 2},

	"restart":         {run: (*world).restart, weight: 3},
	"migrate-busy":    {run: (*world).migrateBusy, weight: 2},
	"rollback-memory": {run: (*world).rollBackWithMemory, weight: 1},
	"add-nic":         {run: (*world).addNIC, weight: 3},
	"remove-nic":      {run: (*world).removeNIC, weight: 2},

	"backup":          {run: (*world).backUp, weight: 7},
	"restore-replace": {run: (*world).restoreInPlace, weight: 4},
	"restore-copy":    {run: (*world).restoreCopy, weight: 2},
	"restore-deleted": {run: (*world).restoreDeleted, weight: 2},
	"keep":            {run: (*world).keep, weight: 1},
	"delete-store":    {run: (*world).deleteStore, weight: 1},
	"prune":           {run: (*world).prune, weight: 2},
	"rotate-key":      {run: (*world).rotateKey, weight: 2},
	"damage":          {run: (*world).damageBlock, weight: 1},
	"store-outage":    {run: (*world).storeOutage, weight: 1},
	"lose-store":      {run: (*world).loseStore, weight: 1},
	"lose-owner":      {run: (*world).loseOwner, weight: 1},
	"full-quota":      {run: (*world).fillQuota, weight: 1},

	"replicate":       {run: (*world).replicate, weight: 4},
	"sync":            {run: (*world).sync, weight: 3},
	"failover":        {run: (*world).failOver, weight: 4},
	"failover-some":   {run: (*world).failOverSome, weight: 2},
	"forced-failover": {run: (*world).forceFailover, weight: 2},
	"test-failover":   {run: (*world).testFailover, weight: 1},
	"delete-plan":     {run: (*world).deletePlan, weight: 1},

	"standby-add":      {run: (*world).addStandby, weight: 4},
	"standby-sync":     {run: (*world).syncStandby, weight: 4},
	"standby-promote":  {run: (*world).promoteStandby, weight: 4},
	"standby-remove":   {run: (*world).removeStandby, weight: 1},
	"standby-failover": {run: (*world).failOverToStandby, weight: 2, slow: true},

	"standby-migrate":          {run: (*world).migrateOntoStandby, weight: 3},
	"standby-migrate-crash":    {run: (*world).interruptMigration, weight: 2, slow: true},
	"standby-migrate-failover": {run: (*world).loseSourceOfMigration, weight: 1, slow: true},

	"move-volume":     {run: (*world).moveVolume, weight: 2},
	"detach":          {run: (*world).detachDisk, weight: 2},
	"rename-disk":     {run: (*world).renameDisk, weight: 1},
	"linked-clone":    {run: (*world).linkedClone, weight: 1},
	"export-import":   {run: (*world).exportAndImport, weight: 1},
	"delete-snapshot": {run: (*world).deleteSnapshot, weight: 1},
	"rescue":          {run: (*world).rescueFromTrash, weight: 1},
	"purge":           {run: (*world).purgeTrash, weight: 1},

	"large-disk": {run: (*world).useLargeDisk, weight: 1, slow: true},
	"san":        {run: (*world).liveOnSAN, weight: 1, slow: true},

	"drain":     {run: (*world).drain, weight: 1},
	"reinstall": {run: (*world).reinstallHost, weight: 1, slow: true},
	"update":    {run: (*world).updateHost, weight: 1, slow: true},

	"crash":          {run: (*world).crashAgent, weight: 1, slow: true},
	"crash-in-task":  {run: (*world).crashDuringTask, weight: 3, slow: true},
	"lose-quorum":    {run: (*world).loseQuorum, weight: 1, slow: true},
	"power-cut":      {run: (*world).powerCut, weight: 1, slow: true},
	"damage-standby": {run: (*world).damageStandby, weight: 1},
	"full-pool":      {run: (*world).fillPool, weight: 1, slow: true},

	"lose-disk":       {run: (*world).loseDisk, weight: 2, slow: true},
	"lose-host":       {run: (*world).loseHost, weight: 2, slow: true},
	"lose-majority":   {run: (*world).loseMajority, weight: 1, slow: true},
	"lose-cluster":    {run: (*world).loseCluster, weight: 1, slow: true},
	"restore-cluster": {run: (*world).restoreCluster, weight: 2, slow: true},

	"lose-system-disk":  {run: (*world).loseSystemDisks, weight: 2, slow: true},
	"lose-host-in-task": {run: (*world).loseHostDuringWork, weight: 3, slow: true},
	"rehearse":          {run: (*world).rehearse, weight: 1, slow: true},

	"ruin":          {run: (*world).ruin, weight: 3, slow: true},
	"write-tpm":     {run: (*world).writeTPM, weight: 2, slow: true},
	"lose-pool":     {run: (*world).losePool, weight: 1, slow: true},
	"rewind-pool":   {run: (*world).rewindPool, weight: 1, slow: true},
	"outlive-hosts": {run: (*world).outliveHosts, weight: 1, slow: true},

	layoutStep: {run: func(*world) {}},
}

// layoutStep, as the first step, chooses one of the layouts. The default is the first.
const layoutStep = "layout"
