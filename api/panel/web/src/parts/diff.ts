/** FieldDiff is one field before and after; an absent side did not exist. */
export interface FieldDiff {
  field: string
  before?: unknown
  after?: unknown
}

const bookkeeping = new Set(['created', 'created_at', 'modified', 'modified_at', 'id'])

/** diff lists what differs between two objects of the API, by the fields' paths. */
export function diff(before: unknown, after: unknown): FieldDiff[] {
  const was = leaves(before)
  const is = leaves(after)
  const found: FieldDiff[] = []
  for (const field of [...new Set([...was.keys(), ...is.keys()])].sort()) {
    if (!bookkeeping.has(field) && was.get(field) !== is.get(field)) found.push({ field, before: was.get(field), after: is.get(field) })
  }
  return found
}

function leaves(value: unknown, path = '', into = new Map<string, unknown>()): Map<string, unknown> {
  if (value === undefined || value === null) return into
  if (path === 'standby') into.set(path, 'on') // even an empty block differs from none
  if (Array.isArray(value)) value.forEach((one, i) => leaves(one, `${path}[${i}]`, into))
  else if (typeof value === 'object') for (const [name, one] of Object.entries(value)) leaves(one, path ? `${path}.${name}` : name, into)
  else into.set(path, value)
  return into
}
