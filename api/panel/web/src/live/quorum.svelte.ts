import type { Objects } from '../api/client'
import { unreachable } from '../frame/unreachable.svelte'
import { polled } from './polled.svelte'
import { live } from './store.svelte'

const askEvery = 5_000 // ms: guests freeze and nodes return without any event

/** followQuorum keeps unreachable.outage current. The frame calls it. */
export function followQuorum(): void {
  const lost = $derived(live.link === 'read-only')
  const answer = polled<Objects['Quorum']>(() => (lost ? '/v1/quorum' : undefined), undefined, true, askEvery)
  $effect(() => {
    unreachable.outage = lost ? (answer.now ?? { node: '', lost: false }) : undefined
  })
}
