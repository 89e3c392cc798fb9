import type { Objects } from '../api/client'
import t from '../texts/en/plans'

type Plan = Objects['Plan']

const warningMark = 'warning: '
const stays = /^vm (\S+) cannot be migrated: /
const manualMount = /^on (.+?), mount it by hand: /

export const shortKey = (key: string): string => key.replace(/^default\//, '')

const notesIn = (plans: readonly Plan[]): string[] => [...new Set(plans.flatMap((plan) => plan.notes ?? []))]

const isWarning = (note: string): boolean => note.startsWith(warningMark) || stays.test(note) || manualMount.test(note)

/** warningsIn lists what needs attention, without the codes of conditions. */
export function warningsIn(plans: readonly Plan[] = []): string[] {
  const codes = new Set(plans.flatMap((plan) => plan.risks ?? []).map(({ condition }) => ` (${condition})`))
  return notesIn(plans).filter(isWarning).map((note) => {
    const nodes = manualMount.exec(note)?.[1]
    return nodes ? t.manualMount(nodes) : note.replace(warningMark, '').replace(/ \(\w+\)/g, (text) => (codes.has(text) ? '' : text))
  })
}

/** Move is a row in the table of a plan that places VMs. */
export interface Move {
  vm: string
  node?: string
  notes: string[]
}

/** movesIn makes a table of a drain or of several placements. It also returns the notes that are neither in it nor warnings. */
export function movesIn(plans: readonly Plan[]): { moves: Move[]; notes: string[] } {
  const all = notesIn(plans).filter((note) => !isWarning(note))
  const placements = plans.flatMap((plan) => plan.placements ?? [])
  const tasks = plans.flatMap((plan) => plan.changes ?? []).filter(({ kind }) => kind === 'task')
  const drains = tasks.some(({ after }) => (after as Objects['Task'] | undefined)?.verb === 'node.drain')
  if (!drains && placements.length < 2) return { moves: [], notes: all }

  const about = (vm: string): string[] => all.filter((note) => note.startsWith(`vm ${vm} `))
  const staying = notesIn(plans).flatMap((note) => stays.exec(note)?.[1] ?? []).map((vm): Move => ({ vm, notes: [] }))
  const placed = placements.map(({ vm, decision: { node, summary } }): Move => {
    const notes = about(vm).map((note) => note.slice(`vm ${vm} `.length))
    return { vm, node, notes: node || !summary ? notes : [summary, ...notes] }
  })
  const listed = new Set(placements.flatMap(({ vm }) => about(vm)))
  const moves = [...staying, ...placed].sort((a, b) => Number(!!a.node) - Number(!!b.node))
  return { moves, notes: all.filter((note) => !listed.has(note)) }
}

/** removalsIn separates what can be restored from the trash from what is lost. A VM takes its snapshots along. */
export function removalsIn(plans: readonly Plan[], changes: readonly Objects['Change'][]): Record<'trashed' | 'gone', Objects['Change'][]> {
  const kept = new Set(plans.flatMap((plan) => plan.trashed ?? []))
  const removed = changes.filter((change) => !change.after)
  const trashed = removed.filter(({ kind, key, before }) => {
    if (kind !== 'snapshot') return kept.has(`${kind}/${key}`)
    const { tenant, vm } = before as Objects['Snapshot']
    return kept.has(`vm/${tenant}/${vm}`)
  })
  return { trashed, gone: removed.filter((change) => !trashed.includes(change)) }
}
