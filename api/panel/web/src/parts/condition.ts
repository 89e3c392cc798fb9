import type { Act } from '../act/act.svelte'
import { plain } from '../act/wording'
import type { Change, Objects } from '../api/client'
import t from '../texts/en/health'
import type { Tone } from './tone'

export type Condition = Objects['Condition']

export function toneOfCondition(condition: Condition): Tone {
  if (condition.state === 'ok') return 'good'
  if (condition.state === 'failing') return 'bad'
  return condition.not_set_up ? 'idle' : 'warn'
}

/** repairOf is the dialog behind the button of a condition whose advice is an API request. */
export function repairOf({ advice, name }: Condition): Act | undefined {
  if (!advice?.action) return undefined
  const { label, method, path, tenant, body } = advice.action
  const change: Change = { method: method as Change['method'], path }
  if (tenant) change.query = { tenant }
  if (body) change.body = JSON.parse(body)
  return {
    title: `${label}: ${name}`,
    about: plain(advice.hint ?? advice.manual ?? ''),
    verb: label,
    done: t.requested,
    steps: [{ name, change }],
    command: () => advice.parts?.words?.concat(tenant ? ['--tenant', tenant] : []),
  }
}
