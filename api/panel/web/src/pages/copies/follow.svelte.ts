import { followChanges } from '../../live/changes.svelte'
import type { Figures } from '../../live/figures.svelte'
import { polled } from '../../live/polled.svelte'
import type { Copies } from './copies'

const interval = 10_000 // ms: the rounds of standbys send no events

/** followCopies reads a list of copies again when volumes, backups or snapshots change. */
export function followCopies(path: () => string): Figures<Copies> {
  return polled<Copies>(path, followChanges(['replica', 'backup', 'snapshot']), true, interval)
}
