import { type Body, type Draft, type Input, bodyOf } from '../../parts/form'
import texts from '../../texts/en/jobs'

const t = texts.setup
const optionsOf = (labels: Record<string, string>) => Object.entries(labels).map(([value, label]) => ({ value, label }))
const when = (...repeats: string[]) => (draft: Draft): boolean => repeats.includes(String(draft.repeat))

/** parseTime turns 02:30 into the first two fields of a cron expression. */
function parseTime(text: string): string {
  const found = /^\s*([01]?\d|2[0-3]):([0-5]\d)\s*$/.exec(text)
  if (!found) throw new Error(t.notATime)
  return `${Number(found[2])} ${Number(found[1])}`
}

export const scheduleInputs: Input[] = [
  { field: 'repeat', label: t.repeat, type: 'choice', options: optionsOf(t.repeats), value: 'daily' },
  { field: 'day', label: t.day, type: 'choice', options: optionsOf(t.days), value: 'Sun', shown: when('weekly') },
  { field: 'time', label: t.time, value: '02:00', codec: { format: String, parse: parseTime }, shown: when('daily', 'weekly') },
  { field: 'cron', label: t.repeats.cron, hint: t.cronHint, value: '30 2 * * Mon-Fri', shown: when('cron') },
  { field: 'every_ns', label: t.interval, hint: t.intervalHint, type: 'span', value: '6h', shown: when('interval') },
  { field: 'at', label: t.at, type: 'moment', shown: when('once') },
  {
    field: 'time_zone',
    label: t.timeZone,
    value: Intl.DateTimeFormat().resolvedOptions().timeZone,
    suggest: Intl.supportedValuesOf('timeZone'),
    shown: when('daily', 'weekly', 'cron'),
  },
]

/** scheduleIn returns the job's fields for a draft of scheduleInputs. */
export function scheduleIn(draft: Draft): { schedule: Body; errors: Record<string, string> } {
  const { body, errors } = bodyOf(scheduleInputs, draft)
  const { time, day = '*', cron, every_ns, at, time_zone } = body
  return { schedule: { cron: time ? `${time} * * ${day}` : cron, every_ns, at, time_zone }, errors }
}
