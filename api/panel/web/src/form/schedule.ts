// Conversions between the schedule of a job, a policy or a VM, and what the schedule picker shows.
import { type Draft, type Input, bodyOf, localOf } from '../parts/form'
import texts from '../texts/en/inputs'
import objects from '../texts/en/objects'

const t = texts.schedule

export interface Schedule {
  cron?: string
  every_ns?: number
  at?: string
  time_zone?: string
  incomplete?: boolean // the picker holds input that it cannot read
}

export interface ScheduleOptions {
  none?: string // title of the choice without a schedule; omitted: one is required
  once?: boolean // it can be a single time
  zoned?: boolean // another setting uses the time zone, so an interval keeps it
}

const localZone = Intl.DateTimeFormat().resolvedOptions().timeZone
export const nightly = { cron: '0 2 * * *', time_zone: localZone }

const shortcuts: Record<string, string> = { '@daily': '0 0 * * *', '@weekly': '0 0 * * Sun', '@monthly': '0 0 1 * *' }
const weekdays = ['Sun', 'Mon', 'Tue', 'Wed', 'Thu', 'Fri', 'Sat', 'Sun']
const dates = Array.from({ length: 28 }, (_, i) => String(i + 1)) // that every month has
const spans = Object.entries({ days: 86_400e9, hours: 3600e9, minutes: 60e9, seconds: 1e9 })

const optionsOf = (labels: Record<string, string>) => Object.entries(labels).map(([value, label]) => ({ value, label }))
const when = (...repeats: string[]) => (draft: Draft): boolean => repeats.includes(String(draft.repeat))

/** parseTime turns 02:30 into the first two fields of a cron expression. */
function parseTime(text: string): string {
  const found = /^\s*([01]?\d|2[0-3]):([0-5]\d)\s*$/.exec(text)
  if (!found) throw new Error(t.notATime)
  return `${Number(found[2])} ${Number(found[1])}`
}

export function scheduleInputs({ none, once, zoned }: ScheduleOptions): Input[] {
  const repeats = optionsOf({ ...(none && { '': none }), ...t.repeats }).filter(({ value }) => once || value !== 'once')
  const timed = ['daily', 'weekly', 'monthly']
  const zones = Intl.supportedValuesOf('timeZone')
  return [
    { field: 'repeat', label: t.repeat, type: 'choice', options: repeats },
    { field: 'day', label: t.day, type: 'choice', options: optionsOf(t.days), shown: when('weekly') },
    { field: 'date', label: t.date, type: 'choice', options: dates.map((value) => ({ value })), shown: when('monthly') },
    { field: 'time', label: t.time, type: 'time', required: true, codec: { format: String, parse: parseTime }, shown: when(...timed) },
    { field: 'cron', label: t.repeats.cron, hint: t.cronHint, required: true, shown: when('cron') },
    { field: 'every_ns', label: t.interval, type: 'span', units: ['minutes', 'hours', 'days'], required: true, shown: when('interval') },
    { field: 'at', label: t.at, type: 'moment', required: true, shown: when('once') },
    { field: 'time_zone', label: t.timeZone, suggest: zones, shown: zoned ? undefined : when(...timed, 'cron') },
  ]
}

/** calendarOf reads a cron expression that runs at one time of day; undefined for any other. */
function calendarOf(cron: string): { repeat: string; time: string; day?: string; date?: string } | undefined {
  const [, minute, hour, date = '', weekday = ''] = /^(\d\d?) (\d\d?) (\S+) \* (\S+)$/.exec(shortcuts[cron] ?? cron) ?? []
  if (!minute || !hour) return undefined
  const time = `${hour.padStart(2, '0')}:${minute.padStart(2, '0')}`
  const day = weekdays[Number(weekday)] ?? weekday
  if (date === '*' && day === '*') return { repeat: 'daily', time }
  if (date === '*' && day in t.days) return { repeat: 'weekly', time, day }
  return day === '*' && dates.includes(date) ? { repeat: 'monthly', time, date } : undefined
}

/** cronText says a cron expression in words if it can. */
export function cronText(cron: string): string {
  const found = calendarOf(cron)
  if (!found) return cron
  return t.summary(found.date ? t.monthly(found.date) : (t.days[found.day ?? ''] ?? t.repeats.daily), found.time)
}

export function draftOfSchedule({ cron, every_ns, at, time_zone }: Schedule, { zoned }: ScheduleOptions = {}): Draft {
  const zone = time_zone ?? (cron || zoned ? 'UTC' : localZone)
  const draft = { repeat: '', day: 'Sun', date: '1', time: '02:00', cron: nightly.cron, every_ns: '6 hours', at: '', time_zone: zone }
  if (cron) return { ...draft, cron, repeat: 'cron', ...calendarOf(cron) }
  if (at) return { ...draft, repeat: 'once', at: localOf(new Date(at)) }
  if (!every_ns) return draft
  const [unit, length] = spans.find(([, length]) => every_ns % length === 0) ?? ['seconds', 1e9]
  return { ...draft, repeat: 'interval', every_ns: `${every_ns / length} ${unit}` }
}

/** scheduleIn converts a draft. An empty input is an error, because it would silently remove the schedule. */
export function scheduleIn(inputs: readonly Input[], draft: Draft): { schedule: Schedule; errors: Record<string, string> } {
  const { body, errors } = bodyOf(inputs, draft)
  for (const { field, required, shown } of inputs) {
    if (required && shown?.(draft) && !body[field]) errors[field] ??= objects.required
  }
  if (errors.every_ns) errors.every_ns = t.notAnInterval
  if (Object.keys(errors).length) return { schedule: { incomplete: true }, errors }
  const { time, day = '*', date = '*', cron, every_ns, at, time_zone } = body
  return { schedule: { cron: time ? `${time} ${date} * ${day}` : cron, every_ns, at, time_zone } as Schedule, errors }
}
