/** FieldDiff is one field before and after; an absent side did not exist. */
export interface FieldDiff {
  field: string
  before?: unknown
  after?: unknown
  /** The name of the list item that has the field, if its index has changed. */
  item?: string
}

const bookkeeping = new Set(['created', 'created_at', 'modified', 'modified_at', 'id'])

const identifiers = ['name', 'volume', 'mac', 'path']

/** diff lists what differs between two objects of the API, by the fields' paths. It follows the Go package fielddiff. */
export function diff(before: unknown, after: unknown): FieldDiff[] {
  return compare('', before, after).filter(({ field }) => !bookkeeping.has(field))
}

const isObject = (value: unknown): value is Record<string, unknown> => !!value && typeof value === 'object' && !Array.isArray(value)
const fieldsOf = (value: unknown) => new Map<string, unknown>(isObject(value) ? Object.entries(value) : [])
const itemsOf = (value: unknown): unknown[] => (Array.isArray(value) ? value : [])
const textOf = (item: unknown, field: string): string => (isObject(item) && typeof item[field] === 'string' ? item[field] : '')
const reordered = (former: number[]) => former.filter((old) => old >= 0).some((old, i, kept) => old < (kept[i - 1] ?? -1))

function leafOf(path: string, value: unknown): unknown {
  if (path === 'standby' && isObject(value)) return 'on' // even an empty block differs from none
  return typeof value === 'object' ? undefined : value
}

function compare(path: string, before: unknown, after: unknown): FieldDiff[] {
  const leaf = { field: path, before: leafOf(path, before), after: leafOf(path, after) }
  const was = fieldsOf(before)
  const is = fieldsOf(after)
  const names = [...new Set([...was.keys(), ...is.keys()])].sort()
  return [
    ...(leaf.before === leaf.after ? [] : [leaf]),
    ...names.flatMap((name) => compare(path ? `${path}.${name}` : name, was.get(name), is.get(name))),
    ...compareLists(path, itemsOf(before), itemsOf(after)),
  ]
}

function compareLists(path: string, was: unknown[], is: unknown[]): FieldDiff[] {
  const former = match(was, is)
  const moved = reordered(former)
  const found: FieldDiff[] = []
  for (let i = 0; i < Math.max(was.length, is.length); i++) {
    const at = `${path}[${i}]`
    const old = former[i]
    if (i < was.length && !former.includes(i)) found.push(...wholeItem(at, was[i], undefined))
    if (old === undefined) continue
    if (old < 0) {
      found.push(...wholeItem(at, undefined, is[i]))
      continue
    }
    const fields = [...(moved ? compare(`${at}.position`, old + 1, i + 1) : []), ...compare(at, was[old], is[i])]
    const item = old === i ? '' : textOf(is[i], 'name')
    found.push(...fields.map((one) => (item ? { item, ...one } : one)))
  }
  return found
}

/** wholeItem lists an item that is added or removed. That is a change even if the item has no fields. */
function wholeItem(field: string, before: unknown, after: unknown): FieldDiff[] {
  const fields = compare(field, before, after)
  return fields.length ? fields : [{ field, before, after }]
}

/** match returns the old index of each item, or -1 for a new one. */
function match(was: unknown[], is: unknown[]): number[] {
  const former = is.map(() => -1)
  function pairBy(keyOf: (item: unknown) => string) {
    const free = was.map((item, old) => (former.includes(old) ? '' : keyOf(item)))
    let previous = -1
    is.map(keyOf).forEach((key, i) => {
      if (former[i] !== -1 || !key || !free.includes(key)) return
      previous = Math.max(free.indexOf(key), free.indexOf(key, previous + 1))
      former[i] = previous
      free[previous] = ''
    })
  }
  pairBy((item) => JSON.stringify(item))
  if (reordered(former) && !isObject(is[0])) former.fill(-1)
  for (const field of identifiers) pairBy((item) => textOf(item, field))
  let next = 0
  is.forEach((item, i) => {
    const vacant = next < was.length && !former.includes(next)
    if (former[i] === -1 && vacant && !(textOf(item, 'name') && textOf(was[next], 'name'))) former[i] = next
    const old = former[i] ?? -1
    if (old >= 0) next = old + 1
  })
  return former
}
