import { duration, plural } from '../../format'

export default {
  quorum: 'Quorum',
  protection: 'HA protection',
  capacity: 'Spare capacity',
  ifFail: (outcome: string, nodes: number) => `${outcome} if ${nodes === 1 ? '1 node fails' : `${nodes} nodes fail`}`,
  offline: 'the node is offline',
  kept: 'kept',
  lost: 'lost',
  noFailover: 'no failover without quorum',
  costsQuorum: 'no failover, because a failure would cost the quorum',
  withoutQuorum: 'Unknown without quorum',
  alone: 'single node',
  enough: 'enough',
  unknown: 'unknown',
  noRoom: (n: number) => `no room for ${plural(n, 'VM')}`,
  protected: (n: number, all: number) => `${n} of ${plural(all, 'VM')}`,
  standbys: (n: number, loss: number) => `${n} by a standby (losing up to ${duration(loss)})`,
  localDisks: (n: number) => `${n} on local disks`,
  restricted: (n: number) => `${n} with no other eligible node`,
}
