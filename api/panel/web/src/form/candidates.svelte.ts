import { kinds } from '../api/kinds'
import { live } from '../live/store.svelte'
import type { Kind } from './href'
import type { Stored } from './schema'

/** candidates follows the objects of a kind that a tenant can use; without a tenant, all of them. Call it during component setup. */
export function candidates(kindOf: () => string | undefined, tenantOf: () => string | undefined): () => Stored[] {
  const kind = $derived(kindOf() as Kind | undefined)
  const tenant = $derived(tenantOf())
  let list = $state.raw<{ items: (Stored & { shared?: boolean })[] }>()

  $effect(() => {
    if (!kind || !(kind in kinds)) return
    list = live.list(kind)
    return live.hold(kind)
  })

  // The volumes and stores of standbys belong to the cluster.
  const offered = $derived(list?.items.filter((one) => !('standby_of' in one) && one.labels?.['debvisor/standby'] !== 'true') ?? [])
  const usable = $derived(offered.filter((one) => !tenant || !one.tenant || one.tenant === tenant || one.shared))
  return () => usable
}
