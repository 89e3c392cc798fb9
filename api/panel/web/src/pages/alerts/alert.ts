import { act } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import { clusterNow } from '../../clock'
import { duration } from '../../format'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/alerts'
import { hrefOf } from '../registry'

export type Alert = Objects['Alert']

export const pairs = (labels?: Record<string, string>): string[] => Object.entries(labels ?? {}).map((pair) => pair.join('='))
export const matchText = (one: { match?: Record<string, string>; matchers?: string[] | null }): string =>
  [...pairs(one.match), ...(one.matchers ?? [])].join(', ')
export const toneOf = (alert: Alert): Tone =>
  alert.state === 'resolved' ? 'good' : alert.severity === 'critical' ? 'bad' : alert.severity === 'warning' ? 'warn' : 'idle'

/** objectCell links to the object with a key such as default/web. */
export function objectCell(kind = '', key = ''): { text: string; href?: string } {
  const [name = '', tenant] = key.split('/').reverse()
  return { text: `${kind.replaceAll('_', ' ')} ${key}`.trim(), href: kind ? hrefOf(kind, name, tenant) : undefined }
}

export function conditionOf(rule: Objects['AlertRule']): string {
  if (rule.disabled) return t.disabled
  return [
    rule.metric ?? rule.expr ?? rule.event,
    rule.above !== undefined && `above ${rule.above}`,
    rule.below !== undefined && `below ${rule.below}`,
    rule.anomaly && 'unusual',
    rule.absent && 'absent',
    rule.full_within_ns && `full within ${duration(rule.full_within_ns / 1e9)}`,
    rule.for_ns && `for ${duration(rule.for_ns / 1e9)}`,
  ]
    .filter(Boolean)
    .join(' ')
}

export function change(verb: 'ack' | 'resolve', { name }: Alert): void {
  act({
    title: `${t[verb]} ${name}`,
    verb: t[verb],
    done: `${name}: ${t.done[verb]}`,
    choices: [{ name: 'comment', label: t.comment, value: '' }],
    steps: [{ name, change: ({ comment }) => ({ method: 'POST', path: `/v1/alerts/${name}/${verb}`, body: { comment } }) }],
    command: (_, { comment }) => ['alert', verb, name, ...(comment ? ['--comment', String(comment)] : [])],
  })
}

export function silence(alert: Alert): void {
  const subject = `,${alert.subject ?? ''}`.toLowerCase()
  const match = Object.fromEntries(Object.entries(alert.labels ?? {}).filter(([key]) => key === 'rule' || subject.includes(`,${key}=`)))
  const now = clusterNow()
  const name = `quiet-${now.toString(36)}`
  const options = Object.entries(t.durations).map(([value, label]) => ({ value, label }))
  act({
    title: `${t.silence} ${pairs(match).join(', ')}`,
    verb: t.silence,
    done: t.silenced,
    choices: [
      { name: 'hours', label: t.duration, value: '1', options },
      { name: 'reason', label: t.reason, value: '' },
    ],
    steps: [
      {
        name,
        change: ({ hours, reason }) => {
          const end = new Date(now + Number(hours) * 3_600_000).toISOString()
          return { method: 'POST', path: '/v1/silences', body: { name, match, reason, end } }
        },
      },
    ],
    command: (_, { hours, reason }) => ['alert', 'silence', alert.name, '--for', `${hours}h`, ...(reason ? ['--reason', String(reason)] : [])],
  })
}

export function test(name: string): void {
  act({
    title: `${t.test}: ${name}`,
    verb: t.test,
    done: t.tested(name),
    steps: [{ name, change: { method: 'POST', path: `/v1/receivers/${name}/test` } }],
    command: () => ['alert', 'test', name],
  })
}
