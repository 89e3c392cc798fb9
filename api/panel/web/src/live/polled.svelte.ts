import { type Problem, credentials, problemOf, readProblem } from '../api/client'
import { inRegion } from '../api/region'
import { noteTime } from '../clock'
import type { Figures } from './figures.svelte'

const againAfter = 60_000 // ms

/** polled reads a path whenever what revision reads has changed, and with repeat at each interval. An undefined path has no answer. */
export function polled<T>(path: () => string | undefined, revision?: () => unknown, repeat = true, interval = againAfter): Figures<T> {
  let last = $state.raw<{ from: string; now?: T; problem?: Problem }>()
  const current = $derived(last?.from === path() ? last : undefined)
  $effect(() => {
    const from = path()
    revision?.()
    if (!from) return
    const over = new AbortController()
    const ask = async (): Promise<void> => {
      try {
        const response = await fetch(inRegion(from), { signal: over.signal })
        if (response.status === 401) credentials.lost()
        if (response.ok) noteTime(response)
        last = response.ok ? { from, now: (await response.json()) as T } : { from, problem: await readProblem(response) }
      } catch (cause) {
        if (!over.signal.aborted) last = { from, problem: problemOf(cause) }
      }
    }
    void ask()
    const timer = setInterval(() => void (document.hidden || !repeat || ask()), interval)
    return () => {
      over.abort()
      clearInterval(timer)
    }
  })
  return {
    get now() {
      return current?.now
    },
    get problem() {
      return current?.problem
    },
  }
}
