import { refusal } from '../session/can.svelte'
import { session } from '../session/session.svelte'
import { polled } from './polled.svelte'
import { type Kind, type Kinds, pathOf } from './store.svelte'

const typing = 200 // ms after the last key
const matchesMax = 20
const lengthMax = 100 // of a search

/** matchesOf has the server search the objects of a kind for what the user types. */
export function matchesOf<K extends Kind>(kind: K, text: () => string): { readonly items: Kinds[K][] } {
  let path = $state<string>()
  const answer = polled<{ items: Kinds[K][] }>(() => path, undefined, false)

  $effect(() => {
    const search = text().trim().slice(0, lengthMax)
    if (!search || refusal('read', kind, session.tenants[0])) return
    const query = new URLSearchParams({ tenant: '*', search, limit: String(matchesMax) })
    const timer = setTimeout(() => (path = `${pathOf(kind)}?${query}`), typing)
    return () => clearTimeout(timer)
  })
  return {
    get items() {
      return answer.now?.items ?? []
    },
  }
}
