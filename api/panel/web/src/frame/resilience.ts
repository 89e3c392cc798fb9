import type { Objects } from '../api/client'
import type { Tone } from '../parts/tone'
import t from '../texts/en/resilience'

type Status = Objects['ClusterStatus']

/** Fact is one of the three conditions for VMs to survive the failure of a node. */
export interface Fact {
  name: string
  tone: Tone
  text: string // if one node fails
  more: string // details, or what happens if two fail
}

/** unreachableOf is the set of nodes that do not answer, or whose lease has ended. */
export function unreachableOf(status: Status | undefined): ReadonlySet<string> {
  return new Set((status?.members ?? []).filter(({ silent, lease }) => silent || lease === 'fenced').map(({ name }) => name))
}

/** factsOf reports quorum, HA protection and spare capacity separately: none of them implies another. */
export function factsOf(status: Status | undefined): Fact[] {
  if (!status) return []
  if (!status.leader) {
    const unknown = (name: string): Fact => ({ name, tone: 'idle', text: t.unknown, more: '' })
    const failover: Fact = { name: t.protection, tone: 'bad', text: t.noFailover, more: '' }
    return [{ name: t.quorum, tone: 'bad', text: t.lost, more: '' }, failover, unknown(t.capacity)]
  }
  const [one, two] = status.survival ?? []
  const quorum = (of: Objects['Survival']): string => t.ifFail(of.quorum ? t.kept : t.lost, of.nodes)
  const facts: Fact[] = [{ name: t.quorum, tone: one?.quorum ? 'good' : 'warn', text: one ? quorum(one) : t.alone, more: two ? quorum(two) : '' }]
  const ha = status.protection
  if (!ha) return one ? [...facts, { name: t.protection, tone: 'idle', text: t.unknown, more: '' }] : facts
  const short = (of: Objects['Survival']): number => (of.no_room ?? 0) + (of.no_room_local ?? 0)
  const room = (of: Objects['Survival']): string => t.ifFail(!of.known ? t.unknown : short(of) ? t.noRoom(short(of)) : t.enough, of.nodes)
  const standbys = ha.standbys && t.standbys(ha.standbys, (ha.loss_ns ?? 0) / 1e9)
  const bound = [standbys, ha.local_disks && t.localDisks(ha.local_disks), ha.restricted && t.restricted(ha.restricted)].filter(Boolean).join(', ')
  const covered: Tone = ha.protected < ha.vms || !one?.quorum ? 'warn' : 'good'
  const inVain = ha.protected > 0 && !!one && !one.quorum
  return [
    ...facts,
    { name: t.protection, tone: !ha.vms ? 'idle' : covered, text: inVain ? t.costsQuorum : t.protected(ha.protected, ha.vms), more: bound },
    { name: t.capacity, tone: !one?.known ? 'idle' : short(one) ? 'warn' : 'good', text: one ? room(one) : t.alone, more: two ? room(two) : '' },
  ]
}
