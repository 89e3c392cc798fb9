/** How values are written for people. Times are in the viewer's zone. */

import { clusterNow } from './clock'

const locale = 'en'
const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']

export function bytes(n: number | undefined, digits = 1): string {
  if (n === undefined || !Number.isFinite(n)) return '–'
  let unit = 0
  let value = Math.abs(n)
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024
    unit++
  }
  const text = value >= 100 || unit === 0 ? Math.round(value).toString() : value.toFixed(digits).replace(/\.0+$/, '')
  return `${n < 0 ? '−' : ''}${text} ${units[unit]}`
}

export function rate(n: number | undefined): string {
  return n === undefined ? '–' : `${bytes(n)}/s`
}

/** parseBytes reads what a person types, as 2 GiB, 2Gi, 512m or 1.5t; nothing when it is no size. */
export function parseBytes(text: string): number | undefined {
  const found = /^\s*(\d+(?:[.,]\d+)?)\s*(?:([kmgtp])i?)?b?\s*$/i.exec(text)
  if (!found || /^[1-9]\d{0,2},\d{3}$/.test(found[1]!)) return undefined // in 1,024 the comma may group thousands
  if (!found[2] && /[.,]/.test(found[1]!)) return undefined // a fraction of a byte: the unit is missing
  const power = ' kmgtp'.indexOf((found[2] || ' ').toLowerCase())
  return Math.round(Number(found[1]!.replace(',', '.')) * 1024 ** power)
}

export function percent(part: number, whole: number): string {
  return whole > 0 ? `${Math.round((100 * part) / whole)} %` : '–'
}

const count = new Intl.NumberFormat(locale)

export function number(n: number | undefined): string {
  return n === undefined ? '–' : count.format(n)
}

/** plural is "1 VM" or "3 VMs". */
export function plural(n: number, one: string, many = `${one}s`): string {
  return `${number(n)} ${n === 1 ? one : many}`
}

const full = new Intl.DateTimeFormat(locale, { dateStyle: 'medium', timeStyle: 'medium', hourCycle: 'h23' })
const clock = new Intl.DateTimeFormat(locale, { hour: '2-digit', minute: '2-digit', second: '2-digit', hourCycle: 'h23' })

export function moment(time: string | number | Date | undefined): string {
  const date = dateOf(time)
  return date ? full.format(date) : '–'
}

/** localTimes writes the times in a sentence of the API as the viewer's zone has them. */
export function localTimes(text: string): string {
  return text.replace(/\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)/g, (time) => moment(time))
}

/** unit is that of a field of the API, at the end of its name, and before the word that says of what it is the bound. */
export const unit = /_(bytes|bytes_per_second|ns|ms|seconds|at)(_max)?$/

const written: Record<string, (n: number) => string> = { bytes, bytes_per_second: rate, ns: (n) => span(n / 1e9), ms: (n) => span(n / 1e3), seconds: span }

/** valueText writes a field of the API for people: the end of its name tells its unit. */
export function valueText(field: string, value: unknown): string {
  const write = written[unit.exec(field)?.[1] ?? '']
  if (typeof value === 'number' && write) return write(value)
  if (typeof value === 'string' && /(^|[._])(at|time)$/.test(field)) return localTimes(value)
  return String(value)
}

export function timeOfDay(time: string | number | Date): string {
  return clock.format(dateOf(time))
}

function dateOf(time: string | number | Date | undefined): Date | undefined {
  if (time === undefined || time === '') return undefined
  const date = new Date(time)
  return Number.isNaN(date.getTime()) || date.getFullYear() < 1971 ? undefined : date // Go writes year 1 for none
}

const steps: [Intl.RelativeTimeFormatUnit, number][] = [
  ['day', 86_400],
  ['hour', 3600],
  ['minute', 60],
]
const relative = new Intl.RelativeTimeFormat(locale, { numeric: 'auto', style: 'short' })

/** ago is "3 min. ago", or "in 2 days" for what is to come. */
export function ago(time: string | number | Date | undefined, now = clusterNow()): string {
  const date = dateOf(time)
  if (!date) return '–'
  const seconds = (date.getTime() - now) / 1000
  for (const [unit, length] of steps) {
    if (Math.abs(seconds) >= length) return relative.format(Math.trunc(seconds / length), unit)
  }
  return seconds > 1 ? relative.format(Math.trunc(seconds), 'second') : 'just now'
}

const long: [Intl.NumberFormat, number][] = [
  [new Intl.NumberFormat(locale, { style: 'unit', unit: 'year', unitDisplay: 'long' }), 31_536_000],
  [new Intl.NumberFormat(locale, { style: 'unit', unit: 'day', unitDisplay: 'long' }), 86_400],
]

/** span is a time that was set, and nothing less: "1 year", "90 days", "1 h 30 min" or "500 ms". */
export function span(seconds: number): string {
  if (seconds > 0 && seconds < 1) return `${seconds * 1000} ms`
  const [unit, length] = long.find(([, length]) => seconds > 0 && seconds % length === 0) ?? []
  return unit && length ? unit.format(seconds / length) : inUnits(seconds, 4)
}

/** duration is "45 s", "3 min 20 s" or "5 d 2 h". */
export function duration(seconds: number): string {
  return inUnits(seconds, 2)
}

function inUnits(seconds: number, unitsMax: number): string {
  const whole = Math.max(0, Math.round(seconds))
  const parts: [number, string][] = [
    [Math.floor(whole / 86_400), 'd'],
    [Math.floor(whole / 3600) % 24, 'h'],
    [Math.floor(whole / 60) % 60, 'min'],
    [whole % 60, 's'],
  ]
  const first = parts.findIndex(([n]) => n > 0)
  if (first < 0) return '0 s'
  return parts
    .slice(first, first + unitsMax)
    .filter(([n]) => n > 0)
    .map(([n, unit]) => `${n} ${unit}`)
    .join(' ')
}

/** shell quotes an argument for a POSIX shell, where it needs it. */
export function shell(argument: string): string {
  return /^[\w@%+=:,./-]+$/.test(argument) ? argument : `'${argument.replaceAll("'", `'\\''`)}'`
}

/** money writes an amount with two decimal places, and with a plus sign if it is a change. */
export function money(amount: string | number, currency = '', change = false): string {
  const digits = { minimumFractionDigits: 2, maximumFractionDigits: 2 }
  return `${Number(amount).toLocaleString('en', { ...digits, signDisplay: change ? 'always' : 'auto' })} ${currency}`.trim()
}

/** cpuPercent converts a VM's live CPU usage, in which 100 is one CPU, to a percentage of all its vCPUs. */
export function cpuPercent(ofOneCPU: number, cpus: number): number {
  return Math.min(100, ofOneCPU / (cpus || 1))
}
