import type { Objects, Problem } from '../api/client'
import { kinds } from '../api/kinds'
import { polled } from '../live/polled.svelte'
import { live } from '../live/store.svelte'
import type { Kind } from './href'
import type { Stored } from './schema'

/** candidates follows the objects of a kind that a tenant can use; without a tenant, all of them. Call it during component setup. */
export function candidates(kindOf: () => string | undefined, tenantOf: () => string | undefined): () => Stored[] {
  const kind = $derived(kindOf() as Kind | undefined)
  const tenant = $derived(tenantOf())
  let list = $state.raw<{ items: (Stored & { shared?: boolean })[]; problem?: Problem }>()

  $effect(() => {
    if (!kind || !(kind in kinds)) return
    list = live.list(kind)
    return live.hold(kind)
  })

  // The volumes and stores of standbys belong to the cluster.
  const offered = $derived(list?.items.filter((one) => !('standby_of' in one) && one.labels?.['debvisor/standby'] !== 'true') ?? [])
  const usable = $derived(offered.filter((one) => !tenant || !one.tenant || one.tenant === tenant || one.shared))

  // The users of a tenant cannot list pools and backup stores, but get their names.
  const byName = $derived((kind === 'pool' || kind === 'backup_store') && list?.problem?.status === 403)
  const storage = polled<Objects['UsableStorage']>(() => (byName && tenant ? `/v1/usable-storage?tenant=${tenant}` : undefined))
  return () => storage.now?.[kind === 'pool' ? 'pools' : 'backup_stores'] ?? usable
}
