import type { Objects } from '../api/client'
import type { Tone } from './tone'

export type Condition = Objects['Condition']

export function toneOfCondition(condition: Condition): Tone {
  if (condition.state === 'ok') return 'good'
  if (condition.state === 'failing') return 'bad'
  return condition.not_set_up ? 'idle' : 'warn'
}

/** withoutEffects omits what is unknown only because of a failure in the same list. */
export function withoutEffects(conditions: readonly Condition[]): Condition[] {
  const failed = new Set(conditions.filter(({ state }) => state === 'failing').map(({ kind, name }) => `${kind}/${name}`))
  return conditions.filter(({ state, caused_by }) => state !== 'unknown' || !failed.has(caused_by ?? ''))
}
