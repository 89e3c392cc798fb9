import type { Condition } from '../parts/condition'
import { polled } from './polled.svelte'

const againAfter = 10_000 // ms; a condition can change while no object does

/** verdicts reads the conditions of a kind. The result gives those of one object, worst first; none while they cannot be read. */
export function verdicts(kind: string, revision: () => unknown): (object: { tenant?: string; name: string }) => Condition[] {
  let ticks = $state(0)
  $effect(() => {
    const timer = setInterval(() => void (document.hidden || ticks++), againAfter)
    return () => clearInterval(timer)
  })
  const all = polled<Condition[]>(() => `/v1/conditions?kind=${kind}&all=true`, () => [ticks, revision()], false)
  return ({ tenant, name }) => (all.now ?? []).filter((one) => one.name === name && one.tenant === tenant)
}

/** reasonsOf joins the reasons of the conditions that are not ok. */
export const reasonsOf = (conditions: Condition[]): string => [...new Set(conditions.filter((one) => one.state !== 'ok').map((one) => one.reason))].join(' · ')
