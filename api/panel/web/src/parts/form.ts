import { parseBytes } from '../format'
import t from '../texts/en/form'

/** Input is one field of a form, and how what is typed becomes a field of the API. */
export interface Input {
  field: string // of the API, as quota.cpus
  label: string
  hint?: string
  /** some: several of the options; secret: lines that are taken as they are; list: names or networks with spaces or commas; phrases: with commas only; span: a time such as 90d. */
  type?:
    | 'text' | 'long' | 'password' | 'secret' | 'number' | 'size' | 'span' | 'list' | 'phrases' | 'labels'
    | 'moment' | 'time' | 'check' | 'choice' | 'some'
  units?: readonly string[] // to choose from, smallest first; a size has them by default
  options?: readonly { value: string; label?: string }[]
  suggest?: readonly string[]
  required?: boolean
  present?: boolean // a password that is there, which the browser may fill in
  value?: string | boolean | string[] // at first, where nothing is edited
  shown?: (draft: Draft) => boolean
  /** Converts between the API's value and the text, instead of type. parse throws a sentence for a text that it cannot read. */
  codec?: { format: (value: any) => string; parse: (text: string) => unknown }
}

export type Draft = Record<string, string | boolean | string[]>
export type Body = Record<string, unknown>

export const bookkeeping = ['id', 'created', 'created_at', 'modified', 'modified_at']
const spans: Record<string, number> = { s: 1, m: 60, h: 3600, d: 86_400, w: 604_800, y: 31_536_000 }
const nanoseconds = 1e9

const part = '(\\d+)\\s*(s|m|h|d|w|y|min|seconds?|minutes?|hours?|days?|weeks?|years?)\\s*(?![a-z])'

/** parseSpan reads a time such as 90d, 1h30m or 1 year as seconds; nothing when it is none. */
export function parseSpan(text: string): number | undefined {
  if (!new RegExp(`^\\s*(${part})+$`, 'i').test(text)) return undefined
  return [...text.matchAll(new RegExp(part, 'gi'))].reduce((sum, part) => sum + Number(part[1]) * spans[part[2]!.charAt(0).toLowerCase()]!, 0)
}

/** spanOf writes seconds as parseSpan reads them. */
export function spanOf(seconds: number): string {
  let left = Math.round(seconds)
  let text = ''
  for (const unit of ['d', 'h', 'm', 's']) {
    const n = Math.floor(left / spans[unit]!)
    left -= n * spans[unit]!
    if (n) text += n + unit
  }
  return text || '0s'
}

/** parseNumber reads 120000 and 120,000; nothing when it is no number. */
export function parseNumber(text: string): number | undefined {
  const n = Number(/^\d{1,3}(,\d{3})+$/.test(text) ? text.replaceAll(',', '') : text)
  return Number.isFinite(n) ? n : undefined
}

/** sizeOf writes bytes as a person would type them, without losing any. */
export function sizeOf(bytes: number): string {
  let unit = 0
  let n = bytes
  while (n && n % 1024 === 0 && unit < 5) {
    n /= 1024
    unit++
  }
  return `${n} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][unit]}`
}

function at(from: unknown, path: string): unknown {
  return path.split('.').reduce<unknown>((value, name) => (value as Body | undefined)?.[name], from)
}

/** ownerOf returns the longest of some paths that contains the field of an error, e.g. rules[0].ports for rules[0].ports[1]. */
export function ownerOf(field: string, paths: readonly string[]): string | undefined {
  const owners = paths.filter((path) => field === path || field.startsWith(`${path}[`) || field.startsWith(`${path}.`))
  return owners.sort((a, b) => b.length - a.length)[0]
}

/** words are the names in a list that somebody typed. */
export function words(text: string): string[] {
  return text.split(/[\s,]+/).filter(Boolean)
}

/** mapOf builds a map from pairs. It throws a sentence if a key has two values. */
export function mapOf(pairs: [string, string][]): Record<string, string> {
  const map = Object.fromEntries(pairs)
  const lost = pairs.find(([key, value]) => map[key] !== value)
  if (lost) throw new Error(t.repeatedKey(lost[0]))
  return map
}

/** parseLabels reads key=value pairs. A value with spaces or commas is in double quotes. */
function parseLabels(text: string): Record<string, string> {
  const found = text.matchAll(/(?=[^\s,])([^\s,=]*)(?:=(?:("(?:[^"\\]|\\["\\nt])*")|([^\s,]*)))?/g)
  return mapOf([...found].map(([, key = '', quoted, plain = '']) => [key, quoted ? JSON.parse(quoted) : plain]))
}

/** draftOf is what a form shows at first: an object that is edited, or nothing yet. */
export function draftOf(inputs: readonly Input[], from?: object): Draft {
  return Object.fromEntries(inputs.map((input) => [input.field, from ? textOf(input, at(from, input.field)) : (input.value ?? textOf(input, undefined))]))
}

function textOf(input: Input, value: unknown): Draft[string] {
  if (input.type === 'check') return value === true
  if (input.type === 'some') return [...((value as string[] | undefined) ?? [])]
  if (value === undefined || value === null) return ''
  if (input.codec) return input.codec.format(value)
  if (input.type === 'list' || input.type === 'phrases') return (value as string[]).join(', ')
  if (input.type === 'labels') return Object.entries(value as Record<string, string>).map(([name, one]) => `${name}=${/[\s,"]/.test(one) ? JSON.stringify(one) : one}`).join(', ')
  if (input.type === 'size') return sizeOf(value as number)
  if (input.type === 'span') return spanOf((value as number) / nanoseconds)
  if (input.type === 'moment') return localOf(new Date(value as string))
  return String(value)
}

/** localOf writes a time as a browser's input has it. */
export function localOf(time: Date): string {
  return new Date(time.getTime() - time.getTimezoneOffset() * 60_000).toISOString().slice(0, 16)
}

/** valueOf is what the API gets; nothing for a field that says nothing. It throws a sentence for what nobody can read. */
function valueOf(input: Input, value: Draft[string]): unknown {
  if (typeof value === 'boolean') return value || undefined
  if (Array.isArray(value)) return value.length ? value : undefined
  if (input.type === 'password' || input.type === 'secret') return value
  const text = value.trim()
  if (!text) return undefined
  if (input.codec) return input.codec.parse(value)
  let read: unknown = text
  if (input.type === 'list') read = words(text)
  if (input.type === 'phrases') read = text.split(',').map((one) => one.trim()).filter(Boolean)
  if (input.type === 'labels') read = parseLabels(text)
  if (input.type === 'number') read = parseNumber(text)
  if (input.type === 'size') read = parseBytes(text)
  if (input.type === 'span') read = parseSpan(text)
  if (input.type === 'moment') read = new Date(text).toISOString()
  if (read === undefined) throw new Error(t.not[input.type as string])
  return input.type === 'span' ? (read as number) * nanoseconds : read
}

/** bodyOf makes what the API gets of a draft, on top of the object that is edited. Untouched fields keep their exact value. */
export function bodyOf(inputs: readonly Input[], draft: Draft, from?: object): { body: Body; errors: Record<string, string> } {
  const body = structuredClone(from ?? {}) as Body
  for (const name of bookkeeping) delete body[name]
  const errors: Record<string, string> = {}
  for (const input of inputs) {
    if (input.shown && !input.shown(draft)) continue
    if (from && draft[input.field] === textOf(input, at(from, input.field))) continue
    try {
      put(body, input.field.split('.'), valueOf(input, draft[input.field] ?? ''))
    } catch (cause) {
      errors[input.field] = (cause as Error).message
    }
  }
  return { body, errors }
}

/** changedIn returns the inputs whose value differs from the one that the form started with. */
export function changedIn(inputs: readonly Input[], draft: Draft, start: Draft): Input[] {
  return inputs.filter(({ field }) => JSON.stringify(draft[field]) !== JSON.stringify(start[field]))
}

function put(body: Body, [name, ...rest]: string[], value: unknown): void {
  if (!name) return
  if (!rest.length) {
    if (value === undefined) delete body[name]
    else body[name] = value
    return
  }
  const inner = { ...((body[name] as Body | undefined) ?? {}) }
  put(inner, rest, value)
  if (Object.keys(inner).length) body[name] = inner
  else delete body[name]
}

/** onlyUnfilled reports whether a refusal is only about fields that have no value in a body yet. */
export function onlyUnfilled(problem: { code: string; fields: Record<string, string> }, body: unknown): boolean {
  const valueOf = (field: string): unknown => field.split(/[.[\]]+/).filter(Boolean).reduce((at, key) => (at as Body | undefined)?.[key], body)
  const fields = Object.keys(problem.fields)
  return problem.code === 'invalid' && fields.length > 0 && fields.every((field) => (valueOf(field) ?? '') === '')
}
