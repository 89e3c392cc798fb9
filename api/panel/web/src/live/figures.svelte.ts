import { type Problem, credentials, problemOf, readProblem } from '../api/client'
import { inRegion } from '../api/region'
import { live } from './store.svelte'

const againAfter = 10_000 // ms, where no stream brings them

/** Figures are what nodes measure. */
export interface Figures<T> {
  readonly now: T | undefined
  readonly problem: Problem | undefined
}

/**
 * figures are what a path answers of what nodes measure, for as long as a component
 * is there and somebody looks. The event stream brings them; they are asked for only
 * while there is none, as without a quorum. An undefined path has none.
 */
export function figures<T>(path: () => string | undefined): Figures<T> {
  let now = $state.raw<T | undefined>()
  let problem = $state.raw<Problem | undefined>()
  let looked = $state(!document.hidden)

  const take = async (response: Response): Promise<void> => {
    if (response.ok) [now, problem] = [(await response.json()) as T, undefined]
    else problem = await readProblem(response)
  }

  $effect(() => {
    const look = (): void => void (looked = !document.hidden)
    document.addEventListener('visibilitychange', look)
    return () => document.removeEventListener('visibilitychange', look)
  })

  $effect(() => {
    const from = path()
    if (!from || !looked) return
    return live.bring(from, (answer) => void take(answer))
  })

  $effect(() => {
    const from = path()
    if (!from || !looked || live.brings(from)) return
    const over = new AbortController()
    const ask = async (): Promise<void> => {
      try {
        const response = await fetch(inRegion(from), { signal: over.signal })
        if (response.status === 401) credentials.lost()
        await take(response)
      } catch (cause) {
        if (!over.signal.aborted) problem = problemOf(cause)
      }
    }
    void ask()
    const timer = setInterval(() => void ask(), againAfter)
    return () => {
      over.abort()
      clearInterval(timer)
    }
  })

  return {
    get now() {
      return now
    },
    get problem() {
      return problem
    },
  }
}
