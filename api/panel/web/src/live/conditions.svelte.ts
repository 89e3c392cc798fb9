import { type Problem, api, data, problemOf } from '../api/client'
import type { Condition } from '../parts/condition'

const checkEvery = 1000 // ms; also the least time between two reads
const ageMax = 15_000 // ms; a condition can change while no object does
const restFactor = 5 // after a slow read, the next one waits this many times as long

interface Named {
  tenant?: string
  name: string
}

/** Followed conditions are worst first, and undefined while they cannot be read. */
export interface Followed {
  readonly all: Condition[] | undefined
  readonly problem: Problem | undefined
  /** of lists those of one object. It needs a query for one kind. */
  of: (object: Named) => Condition[] | undefined
}

const keyOf = ({ tenant = '', name }: Named): string => `${tenant}/${name}`

function byObject(conditions: Condition[]): Map<string, Condition[]> {
  const found = new Map<string, Condition[]>()
  for (const one of conditions) found.set(keyOf(one), [...(found.get(keyOf(one)) ?? []), one])
  return found
}

/** followConditions reads conditions while its component is visible, and again after `source` has changed. */
export function followConditions(query: { kind?: string; all?: boolean }, source: () => unknown): Followed {
  let all = $state.raw<Condition[]>()
  let problem = $state.raw<Problem>()
  const index = $derived(all && byObject(all))
  let readAt = 0
  let restUntil = 0
  let reading = false

  async function read(): Promise<void> {
    if (reading || document.hidden || Date.now() - readAt < ageMax || Date.now() < restUntil) return
    const began = Date.now()
    reading = true
    readAt = began
    try {
      all = (await data(api.GET('/v1/conditions', { params: { query } }))) ?? []
      problem = undefined
    } catch (cause) {
      all = undefined
      problem = problemOf(cause)
    }
    restUntil = Date.now() + Math.min(ageMax, restFactor * (Date.now() - began))
    reading = false
  }

  $effect(() => {
    source()
    readAt = 0
  })
  $effect(() => {
    void read()
    const timer = setInterval(() => void read(), checkEvery)
    return () => clearInterval(timer)
  })

  return {
    get all() {
      return all
    },
    get problem() {
      return problem
    },
    of: (object) => index && (index.get(keyOf(object)) ?? []),
  }
}

/** verdicts gives all conditions of an object of a kind, also those that are ok; none while they cannot be read. */
export function verdicts(kind: string, source: () => unknown): (object: Named) => Condition[] {
  const followed = followConditions({ kind, all: true }, source)
  return (object) => followed.of(object) ?? []
}

/** reasonsOf joins the reasons of the conditions that are not ok. */
export function reasonsOf(conditions: Condition[]): string {
  const reasons = conditions.filter((one) => one.state !== 'ok').map((one) => one.hint ?? one.reason)
  return [...new Set(reasons)].join(' · ')
}
