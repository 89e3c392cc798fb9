import type { Figures } from '../../live/figures.svelte'
import { polled } from '../../live/polled.svelte'
import { follow } from '../../live/store.svelte'
import type { Copies } from './copies'

const interval = 10_000 // ms: the rounds of standbys send no events

/** followCopies reads a list of copies again when volumes, backups or snapshots change. */
export function followCopies(path: () => string): Figures<Copies> {
  const sources = [follow('replica'), follow('backup'), follow('snapshot')]
  return polled<Copies>(path, () => sources.map((source) => source.items), true, interval)
}
