import type { Objects } from '../../api/client'
import { polled } from '../../live/polled.svelte'
import { follow } from '../../live/store.svelte'

export type StorageChoice = Objects['StorageChoice']

export interface Usable {
  readonly pools: StorageChoice[]
  readonly stores: StorageChoice[]
  readonly loaded: boolean
}

/** defaultFirst returns the names of pools or stores, beginning with the default one. */
export function defaultFirst(choices: readonly StorageChoice[]): string[] {
  return choices.toSorted((a, b) => Number(!!b.default) - Number(!!a.default)).map(({ name }) => name)
}

/** usableStorage follows the pools and backup stores that a tenant may use, also for its own users. Call it during component setup. */
export function usableStorage(tenant: () => string | undefined): Usable {
  const pools = follow('pool')
  const stores = follow('backup_store')
  const path = $derived(`/v1/usable-storage?tenant=${tenant() ?? 'default'}`)
  const answer = polled<Objects['UsableStorage']>(() => path, () => [pools.items, stores.items])
  return {
    get pools() {
      return answer.now?.pools ?? []
    },
    get stores() {
      return answer.now?.backup_stores ?? []
    },
    get loaded() {
      return !!(answer.now ?? answer.problem)
    },
  }
}
