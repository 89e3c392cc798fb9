// Conversions between the JSON value of one field and what its input shows.
import type { Objects } from '../api/client'
import { parseBytes, shell } from '../format'
import { localOf, mapOf, parseNumber, parseSpan } from '../parts/form'
import form from '../texts/en/form'
import t from '../texts/en/objects'

type Field = Omit<Objects['FieldSchema'], 'fields'>

/** Typed is text that the user entered. A field that was never touched holds its JSON value instead, so it is saved exactly. */
export class Typed {
  constructor(
    readonly text: string,
    readonly options: { unit?: number; multiline?: boolean } = {},
  ) {}
}

export type Pair = [key: string, value: string]

/** TypedPairs are the edited rows of a map. */
export class TypedPairs {
  constructor(readonly pairs: Pair[]) {}
}

const second = 1e9 // ns
const hour = 3600 * second

/** units has the name and the factor of each unit of a type, smallest first. */
export const units: Record<string, [string, number][]> = {
  size: ['B', 'KiB', 'MiB', 'GiB', 'TiB'].map((name, power) => [name, 1024 ** power]),
  duration: [[t.units.ms, second / 1000], [t.units.s, second], [t.units.m, 60 * second], [t.units.h, hour], [t.units.d, 24 * hour]],
}

/** unitsFor lists the units to choose from. Bytes and milliseconds appear only where they are in use or plausible. */
export function unitsFor(field: Field, current: number): [string, number][] {
  return (units[field.type] ?? []).filter(([, factor], i) => i > 0 || factor === current || field.name.includes('downtime'))
}

/** unitOf is the factor of the unit in which a size or a duration is shown: the largest one that is exact. */
export function unitOf(field: Field, value: unknown): number | undefined {
  const factors = units[field.type]?.map(([, factor]) => factor)
  if (!factors) return undefined
  if (value instanceof Typed) return value.options.unit
  if (typeof value === 'number' && value) return factors.filter((factor) => value % factor === 0).at(-1) ?? factors[0]
  if (field.type === 'size') return 1024 ** (/bandwidth|per_second/.test(field.name) ? 2 : 3)
  if (field.name.includes('ttl') && !field.help?.includes('days')) return second // as in a zone file, unlike a certificate's TTL
  if (/retention|lock|ttl|shift/.test(field.name)) return 24 * hour // too short a time would lose data
  return field.name === 'every_ns' ? hour : 60 * second
}

/** isMultiline is also true for a stored value that a single line would corrupt. */
export function isMultiline(field: Field, value: unknown): boolean {
  if (field.multiline || (field.list && field.type === 'command')) return true
  if (value instanceof Typed) return !!value.options.multiline
  return [value].flat().some((item) => typeof item === 'string' && (field.list ? /[,\s]/ : /\n/).test(item))
}

export function textOf(field: Field, value: unknown): string {
  if (value instanceof Typed) return value.text
  if (value === undefined || value === null) return ''
  if (field.type === 'command') {
    const commands = (field.list ? value : [value]) as string[][]
    return commands.map((command) => command.map(shell).join(' ')).join('\n')
  }
  if (Array.isArray(value)) return value.join(isMultiline(field, value) ? '\n' : ', ')
  if (field.type === 'time') return localOf(new Date(String(value)))
  return String(typeof value === 'number' ? value / (unitOf(field, value) ?? 1) : value)
}

export function pairsOf(field: Field, value: unknown): Pair[] {
  if (value instanceof TypedPairs) return value.pairs
  return Object.entries(value ?? {}).map(([key, one]) => [key, field.type === 'json_map' ? JSON.stringify(one) : String(one)])
}

/** parse returns the JSON value of a field; undefined omits it. It throws a sentence for input that it cannot read. */
export function parse(field: Field, value: unknown): unknown {
  if (value instanceof TypedPairs) return parsePairs(field, value.pairs)
  if (!(value instanceof Typed)) return value
  const text = value.text.trim()
  if (!text) return undefined
  if (field.type === 'command') return field.list ? parseCommands(text) : parseCommands(text).flat()
  const multiline = isMultiline(field, value)
  if (!field.list) return multiline ? value.text : parseScalar(field, text, value.options.unit)
  const items = text.split(multiline ? /\s*\n\s*/ : /[\s,]+/).filter(Boolean)
  return items.length ? items.map((item) => parseScalar(field, item)) : undefined
}

function fail(message: string | undefined): never {
  throw new Error(message)
}

function parseScalar(field: Field, text: string, unit = 1): unknown {
  const number = parseNumber(text)
  switch (field.type) {
    case 'integer':
      return Number.isSafeInteger(number) ? number : fail(t.not.integer)
    case 'number':
      return number ?? fail(form.not.number)
    case 'size':
      return number === undefined ? (parseBytes(text) ?? fail(form.not.size)) : Math.round(number * unit)
    case 'duration':
      return number === undefined ? (parseSpan(text) ?? fail(form.not.span)) * second : Math.round(number * unit)
    case 'time':
      return new Date(text).toJSON() ?? fail(t.not.time)
    default:
      return text
  }
}

function parsePairs(field: Field, pairs: Pair[]): unknown {
  const filled = pairs.filter(([key, value]) => key || value)
  if (!filled.length) return undefined
  const map = mapOf(filled.map(([key, value]) => [key.trim() || fail(t.not.key), value]))
  if (field.type !== 'json_map') return map
  return Object.fromEntries(Object.entries(map).map(([key, text]) => [key, parseJSON(key, text)]))
}

function parseJSON(key: string, text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return fail(t.not.json(key))
  }
}

const quoted = /'([^']*)'|"((?:[^"\\]|\\.)*)"|\\(.)/gs
const token = new RegExp(`(?:${quoted.source}|[^\\s'"\\\\])+|\\S|\\n`, 'gs')

/** parseCommands splits lines into arguments with the quoting of a shell, and expands nothing. */
function parseCommands(text: string): string[][] {
  const unquote = (_: string, single?: string, double?: string, escaped = '') => single ?? double?.replace(/\\(["\\$`])/g, '$1') ?? escaped
  const commands: string[][] = [[]]
  for (const [word] of text.matchAll(token)) {
    if (word === "'" || word === '"') fail(t.not.quote)
    if (word === '\n') commands.push([])
    else commands.at(-1)?.push(word.replace(quoted, unquote))
  }
  return commands.filter((command) => command.length)
}
