import type { Objects } from '../../api/client'
import { follow } from '../../live/store.svelte'
import { type Guest, Guests } from './guest'

const unreadable = { state: 'unknown' } as unknown as Objects['Instance']

/** followGuests has no items until the states are known too: a VM without its state would look like one that failed to start. */
export function followGuests(tenant: () => string = () => ''): { readonly loaded: boolean; readonly items: Guest[] } {
  const vms = follow('vm')
  const instances = follow('instance')
  const joined = new Guests()
  const loaded = $derived(vms.loaded && instances.loaded)
  const instanceOf = (id: string) => instances.get(id) ?? (instances.problem && unreadable)
  const items = $derived(loaded ? joined.join(vms.items, instanceOf, tenant()) : [])
  return {
    get loaded() {
      return loaded
    },
    get items() {
      return items
    },
  }
}
