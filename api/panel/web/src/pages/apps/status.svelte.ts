import type { Objects } from '../../api/client'
import { follow } from '../../live/store.svelte'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/apps'

export type Status = Objects['AppStatus']

const tones: Record<string, Tone> = { running: 'good', starting: 'busy', upgrading: 'busy', degraded: 'bad' }

export const stateOf = ({ state }: Status): { tone: Tone; text: string } => ({ tone: tones[state] ?? 'idle', text: t.states[state] ?? state })

export function warningsOf({ withdrawn, problem, installation: { error } }: Status): string[] {
  return [withdrawn && t.withdrawn(withdrawn), error ? t.failed(error) : problem].flatMap((text) => text || [])
}

/** revisionOf changes with the apps, their VMs and the catalogs, but not with other VMs. Call it during component setup. */
export function revisionOf(apps: () => Objects['App'][]): () => string {
  const instances = follow('instance')
  const catalogs = follow('catalog')
  const rows = $derived(apps().flatMap((app) => [app, ...(app.objects ?? []).map((one) => instances.get(one.id ?? ''))]))
  const revision = $derived([...rows, ...catalogs.items].map((row) => row?.modified).join())
  return () => revision
}
