import { type Problem, credentials, lastKnown, problemOf, readProblem } from '../api/client'
import { inRegion } from '../api/region'
import { noteTime } from '../clock'
import type { Figures } from './figures.svelte'
import { live } from './store.svelte'

const againAfter = 60_000 // ms

async function read<T>(path: string, signal: AbortSignal): Promise<{ now?: T; problem?: Problem }> {
  try {
    const response = await fetch(inRegion(path), { signal, headers: lastKnown })
    if (response.status === 401) credentials.lost()
    if (!response.ok) return { problem: await readProblem(response) }
    noteTime(response)
    return { now: (await response.json()) as T }
  } catch (cause) {
    return { problem: problemOf(cause) }
  }
}

/** polled reads a path whenever what revision reads has changed, and with repeat at each interval. An undefined path has no answer. */
export function polled<T>(path: () => string | undefined, revision?: () => unknown, repeat = true, interval = againAfter): Figures<T> {
  let last = $state.raw<{ from: string; now?: T; problem?: Problem }>()
  const current = $derived(last?.from === path() ? last : undefined)
  let running: { from: string; over: AbortController; again: boolean } | undefined

  function stop(): void {
    running?.over.abort()
    running = undefined
  }

  // A running request is not aborted for a change, or a slow one would never end during a burst.
  async function ask(from: string): Promise<void> {
    if (running) {
      running.again = true
      return
    }
    const own = { from, over: new AbortController(), again: false }
    running = own
    const answer = await read<T>(from, own.over.signal)
    if (running !== own) return
    last = { from, ...answer }
    running = undefined
    if (own.again) void ask(from)
  }

  $effect(() => {
    const from = path()
    revision?.()
    void live.returns
    if (from !== running?.from) stop()
    if (!from) return
    void ask(from)
    const timer = setInterval(() => void (document.hidden || !repeat || ask(from)), interval)
    return () => clearInterval(timer)
  })
  $effect(() => stop)
  return {
    get now() {
      return current?.now
    },
    get problem() {
      return current?.problem
    },
  }
}
