// A draft is the JSON of an object, in which edited fields hold what the user entered. Drafts are never modified in place.
import type { Body } from '../parts/form'
import type { Field } from './schema'
import { Typed, TypedPairs, parse } from './value'

const original = Symbol('the block before its first edit')
const chosen = Symbol('the field that the user chose in each one_of group')

export type Draft = Body & { [original]?: Body; [chosen]?: Record<string, string> }

export function withValue(draft: Draft, name: string, value: unknown): Draft {
  const edited: Draft = { ...draft, [original]: draft[original] ?? draft, [name]: value }
  if (name === 'vm_names') delete edited.vm_ids // they belong to the former names
  return edited
}

/** withChoice selects one field of a one_of group. The others keep their input, but are not sent. */
export function withChoice(draft: Draft, field: Field): Draft {
  const edited = withValue(draft, field.name, field.type === 'boolean' ? true : draft[field.name])
  return { ...edited, [chosen]: { ...draft[chosen], [field.one_of ?? '']: field.name } }
}

export function isSet(value: unknown): boolean {
  if (value instanceof Typed) return value.text.trim() !== ''
  if (value instanceof TypedPairs) return value.pairs.flat().some(Boolean)
  return Array.isArray(value) ? value.length > 0 : value === 0 || !!value
}

/** newDraft has the proposed values of a new object or block. */
export function newDraft(fields: readonly Field[], preset: Body = {}): Draft {
  const proposed = fields.filter((field) => field.initial !== undefined).map((field) => [field.name, field.initial])
  return { ...Object.fromEntries(proposed), ...preset, [original]: preset }
}

function meetsCondition(field: Field, fields: readonly Field[], draft: Draft): boolean {
  if (!field.when) return true
  const { field: name, values } = field.when
  const sibling = fields.find((one) => one.name === name)
  const value = !sibling || isActive(sibling, fields, draft) ? draft[name] : undefined
  if (!isSet(value)) return !!values?.includes(sibling?.default ?? '')
  return !!values?.some((one) => one === '*' || one === (value instanceof Typed ? value.text.trim() : String(value)))
}

/** applies is also true for a value that is stored in spite of its condition, so that a wrong hint cannot lose data. */
function applies(field: Field, fields: readonly Field[], draft: Draft): boolean {
  const stored = draft[original] ?? draft
  return meetsCondition(field, fields, draft) || (isSet(stored[field.name]) && !meetsCondition(field, fields, stored))
}

/** alternativesOf lists the fields of a one_of group that apply. */
export function alternativesOf(field: Field, fields: readonly Field[], draft: Draft): Field[] {
  return field.one_of ? fields.filter((one) => one.one_of === field.one_of && applies(one, fields, draft)) : []
}

/** isActive reports whether a field is shown and sent. */
export function isActive(field: Field, fields: readonly Field[], draft: Draft): boolean {
  if (!field.one_of) return applies(field, fields, draft)
  const group = alternativesOf(field, fields, draft)
  const choice = group.find((one) => one.name === draft[chosen]?.[field.one_of ?? ''])
  if (choice) return field === choice
  const present = group.filter((one) => one.name in draft)
  return present.length ? present.includes(field) : field === group[0]
}

/** blockOf is the draft of a nested block; undefined while an optional one is switched off. */
export function blockOf(field: Field, value: unknown): Draft | undefined {
  return (value as Draft | undefined) ?? (field.required ? newDraft(field.fields ?? []) : undefined)
}

/** Result is a draft as the API takes it. Paths are as in the API's errors, e.g. rules[0].ports. */
export interface Result {
  body: Body // a field with an error keeps its input
  errors: Record<string, string>
  missing: string[] // paths of empty required fields
  paths: string[] // of all active fields
  unchosen: Record<string, string> // for each field of a one_of group whose choice is empty, the path of that choice
}

/** resultOf converts a draft. Values that are not among the fields pass through unchanged. */
export function resultOf(fields: readonly Field[], draft: Draft): Result {
  const result: Result = { body: {}, errors: {}, missing: [], paths: [], unchosen: {} }

  function block(fields: readonly Field[], draft: Draft, prefix: string): Body {
    const body = { ...draft }
    for (const field of fields.filter((one) => !one.read_only)) {
      const input = draft[field.name]
      if (isActive(field, fields, draft)) body[field.name] = convert(field, input, prefix + field.name)
      else if (input !== '') delete body[field.name] // the API returns some texts even when they are empty
      if (!field.one_of || !isActive(field, fields, draft) || isSet(body[field.name])) continue
      for (const other of alternativesOf(field, fields, draft)) result.unchosen[prefix + other.name] = prefix + field.name
    }
    return Object.fromEntries(Object.entries(body).filter(([, value]) => value !== undefined))
  }

  function convert(field: Field, input: unknown, path: string): unknown {
    const inner = field.fields ?? []
    result.paths.push(path)
    if (field.type === 'block' && !field.list) {
      const nested = blockOf(field, input)
      return nested && block(inner, nested, `${path}.`)
    }
    if (field.required && !isSet(input)) result.missing.push(path)
    if (field.type === 'block') {
      return (input as Draft[] | undefined)?.map((item, i) => convert({ ...field, list: false }, item, `${path}[${i}]`))
    }
    try {
      return parse(field, input)
    } catch (cause) {
      result.errors[path] = (cause as Error).message
      return input
    }
  }

  result.body = block(fields, draft, '')
  return result
}

/** Place is what an input needs to know of the form around it. */
export interface Place {
  kind: string
  path: string
  tenant: string | undefined // whose objects the pickers offer; undefined for a cluster-wide object
  editing: boolean
  reveal: boolean // folds that hold a value start open
  errors: Record<string, string> // by path
  newSecret?: (tenant: string, picked: (name: string) => void) => void
}

export interface InputProps {
  field: Field
  value: unknown
  place: Place
  set: (value: unknown) => void
}
