import type { Objects } from '../../api/client'
import { clusterNow } from '../../clock'
import { moment } from '../../format'
import { followChanges } from '../../live/changes.svelte'
import type { Figures } from '../../live/figures.svelte'
import { polled } from '../../live/polled.svelte'
import { follow } from '../../live/store.svelte'
import t from '../../texts/en/copies'
import { followBackups } from '../backups/ofvm.svelte'
import { type Copies, type Copy, nameOf } from './copies'

const interval = 10_000 // ms: the rounds of standbys send no events

/** followCopies reads a list of copies again when volumes, backups or snapshots change. */
export function followCopies(path: () => string): Figures<Copies> {
  return polled<Copies>(path, followChanges(['replica', 'backup', 'snapshot']), true, interval)
}

/** followRetention says which locks and holds keep a copy of a VM from being deleted; empty: none. */
export function followRetention(vm: () => Objects['VM']): (copy: Copy) => string {
  const backups = followBackups(vm)
  const snapshots = follow('snapshot')
  const byName = $derived(new Map(backups.items.map((one) => [one.name, one])))
  const heldSnapshots = $derived(snapshots.items.filter((one) => one.held && one.vm_id === vm().id))
  const lasts = (until = ''): boolean => Date.parse(until) > clusterNow()
  return (copy) => {
    if (copy.kind === 'snapshot') return heldSnapshots.some((one) => one.taken_at === copy.time) ? t.held : ''
    const backup = copy.kind === 'backup' ? byName.get(nameOf(copy)) : undefined
    const reasons = [
      lasts(backup?.locked_until) && t.locked(moment(backup?.locked_until)),
      backup?.held_at && t.held,
      (backup?.held_at ? backup.also_kept : backup?.kept) && t.kept,
      lasts(backup?.anomaly?.until) && t.beforeAnomaly(moment(backup?.anomaly?.until)),
    ]
    return reasons.filter(Boolean).join(', ')
  }
}
