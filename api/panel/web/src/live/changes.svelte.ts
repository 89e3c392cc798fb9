import { type Kind, changesOnly, follow } from './store.svelte'

const settle = 250 // ms that the first change of a burst waits for the others

/** followChanges gives a number that grows after objects of these kinds have changed, at most once per pause in ms. It lists nothing. */
export function followChanges(kinds: Kind[], pause = 2_000): () => number {
  const sources = kinds.map((kind) => follow(kind, changesOnly))
  let revision = $state(0)
  let grownAt = 0
  let started = false
  let timer: ReturnType<typeof setTimeout> | undefined

  function grow(): void {
    timer = undefined
    grownAt = Date.now()
    revision++
  }

  $effect(() => {
    for (const source of sources) void source.items
    if (started) timer ??= setTimeout(grow, Math.max(settle, grownAt + pause - Date.now()))
    started = true
  })
  $effect(() => () => clearTimeout(timer))
  return () => revision
}
