import type { Objects } from '../api/client'
import { kinds } from '../api/kinds'
import { valueText } from '../format'
import { wordsOf } from '../parts/fields'
import t from '../texts/en/fields'
import type { Kind } from './href'
import { textOf } from './value'

export type Schema = Objects['KindSchema']

export interface Field extends Omit<Objects['FieldSchema'], 'fields'> {
  fields?: Field[] | null
  input?: 'bridge' | 'metric' | 'schedule' | 'share' | 'vms' | 'none' // replaces that of its type; none: a sibling's input sets it
}

/** Stored is what the objects of all kinds have. */
export interface Stored {
  name: string
  tenant?: string
  labels?: Record<string, string>
  modified?: number
  modified_at?: string
}

export const capital = (text: string): string => text.replace(/^[a-z](?![A-Z])/, (letter) => letter.toUpperCase())
export const pluralOf = (kind: Kind): string => wordsOf(kinds[kind].plural)
export const labelOf = (field: Field): string => field.label ?? capital(wordsOf(field.name))
export const titleOf = (field: Field, value: string): string => field.titles?.[value] ?? value

/** itemOf names one item of a list of blocks, e.g. "rule". */
export function itemOf(field: Field): string {
  return labelOf(field).replace(/s$/, '').replace(/ie$/, 'y').replace(/^[A-Z](?![A-Z])/, (letter) => letter.toLowerCase())
}

/** helpOf adapts the API's description to a form: it omits clauses that only list the options, and the units in field names. */
export function helpOf(field: Field): string | undefined {
  const wordsIn = (text: string): string[] => text.split(/[\s,()"]+/).filter(Boolean)
  const listsOptions = (clause: string): boolean => wordsIn(clause).every((word) => [...(field.enum ?? []), 'or', 'default'].includes(word))
  const clauses = (field.help ?? '').split('; ').filter((clause) => !listsOptions(clause))
  const help = clauses.join('; ').replace(/\B_(ns|bytes)\b/g, '').replace(/(^|; )(0 means|empty:|omitted:) /, '$1default: ')
  const isProse = /^[a-z-]+[:;,]? /.test(help) && !field.enum?.includes(wordsIn(help)[0] ?? '')
  return isProse ? capital(help) : help || undefined
}

/** display writes a stored value on one line. */
export function display(field: Field, value: unknown): string {
  if (value === undefined || value === null) return ''
  if (field.sensitive) return t.hidden
  if (field.type === 'command') return textOf(field, value)
  if (Array.isArray(value)) return value.map((item) => display(field, item)).join(', ')
  if (typeof value === 'boolean') return value ? t.yes : t.no
  if (typeof value !== 'object') return titleOf(field, valueText(field.type === 'time' ? 'at' : field.name, value))
  return Object.entries(value).map(([key, one]) => `${key}=${typeof one === 'string' ? one : JSON.stringify(one)}`).join(', ')
}

/** sensitiveIn lists the names of the fields, at any depth, whose values must not be displayed. */
export function sensitiveIn(fields: readonly Field[]): string[] {
  return fields.flatMap((field) => (field.sensitive ? [field.name] : sensitiveIn(field.fields ?? [])))
}
