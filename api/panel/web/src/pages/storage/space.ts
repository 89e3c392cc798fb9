import type { Objects } from '../../api/client'
import { unreachable } from '../../frame/unreachable.svelte'
import type { Condition } from '../../parts/condition'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/resilience'

type Node = Objects['Node']
type Pool = Objects['Pool']

export interface Space {
  total: number
  free: number
  nodes: { node: string; status: Objects['PoolStatus'] }[]
  tone: Tone
  worry: string // what is wrong with it, or about to be
}

/** worryOf is the most serious problem that a node reports of a pool; empty: none. */
export function worryOf(status: Objects['PoolStatus']): string {
  return status.reason || status.mount?.unsafe || status.warning || ''
}

/** spaceOf is how full a pool is. One that is shared is the same on every node, and counts once. */
export function spaceOf(pool: Pool, nodes: readonly Node[]): Space {
  const space: Space = { total: 0, free: 0, nodes: [], tone: unreachable.outage ? 'idle' : 'good', worry: '' }
  for (const node of nodes) {
    const reported = node.pools?.find((one) => one.pool === pool.name)
    if (!reported) continue
    const status = node.lease === 'fenced' ? { pool: pool.name, warning: t.offline } : reported // its last report says nothing about now
    space.nodes.push({ node: node.name, status })
    const total = status.total_bytes ?? 0
    const free = status.free_bytes ?? 0
    if (pool.shared || pool.driver === 'rbd' || pool.driver === 'san') {
      if (total > space.total) [space.total, space.free] = [total, free]
    } else {
      space.total += total
      space.free += free
    }
    const worry = worryOf(status)
    if (worry && space.tone !== 'bad') {
      space.tone = status.reason ? 'bad' : 'warn'
      space.worry = `${node.name}: ${worry}`
    }
  }
  // What all nodes say alike needs no name of one.
  const [first, ...others] = space.nodes.map(({ status }) => worryOf(status))
  if (first && others.every((other) => other === first)) space.worry = first
  if (unreachable.outage) space.worry ||= t.withoutQuorum
  if (!space.nodes.length) space.tone = 'idle'
  space.nodes.sort((a, b) => a.node.localeCompare(b.node, 'en', { numeric: true }))
  return space
}

/** cephOf finds the health of Ceph among the conditions of a pool. */
export function cephOf(conditions: Condition[]): Condition | undefined {
  return conditions.find((one) => one.code === 'ceph_unhealthy')
}

/** withCeph adds a failure of Ceph, unless a node cannot use the pool at all. */
export function withCeph(space: Space, ceph: Condition | undefined): Space {
  return ceph?.state === 'failing' && space.tone !== 'bad' ? { ...space, tone: 'warn', worry: ceph.reason } : space
}

export interface Course {
  times: number[] // seconds since 1970
  series: { label: string; values: (number | null)[] }[]
}

const linesMax = 4 // that a chart has colours for

/** courseOf is how full a pool was, in percent: of each node, the fullest first, or of all where they see the same. */
export function courseOf(stats: Objects['PoolStats'], all: string): Course {
  const full = (one: { used_bytes: number; total_bytes: number }): number => (100 * one.used_bytes) / Math.max(1, one.total_bytes)
  const lines = stats.shared
    ? [{ label: all, points: stats.points ?? [] }]
    : (stats.nodes ?? [])
        .filter((node) => node.points?.length)
        .sort((a, b) => full(b) - full(a))
        .slice(0, linesMax)
        .map((node) => ({ label: node.node, points: node.points ?? [] }))
  const seconds = (at: string): number => Date.parse(at) / 1000
  const times = [...new Set(lines.flatMap((line) => line.points.map((point) => seconds(point.at))))].sort((a, b) => a - b)
  const series = lines.map(({ label, points }) => {
    const known = new Map(points.map((point) => [seconds(point.at), full(point)]))
    let last: number | null = null // nodes do not measure at the same moment
    return { label, values: times.map((time) => (last = known.get(time) ?? last)) }
  })
  return { times, series }
}
