import { type Body, bookkeeping } from './form'

/** isObject tells JSON objects from lists, scalars and class instances. */
export function isObject(value: unknown): value is Body {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype
}

/** isNewer reports whether an object was written after the revision that a form started with. */
export function isNewer(current: { modified?: number } | undefined, base: { modified?: number } | undefined): boolean {
  return (current?.modified ?? 0) > (base?.modified ?? Infinity)
}

function equal(a: unknown, b: unknown): boolean {
  if (Array.isArray(a) && Array.isArray(b)) return a.length === b.length && a.every((item, i) => equal(item, b[i]))
  if (isObject(a) && isObject(b)) return Object.keys({ ...a, ...b }).every((key) => equal(a[key], b[key]))
  return a === b
}

/**
 * merge combines two edits of one object. `conflicts` has the paths that both changed differently, where `winner` decides.
 * A list counts as one value, because its items have no identity.
 */
export function merge(base: object, mine: object, theirs: object, winner: 'mine' | 'theirs'): { merged: Body; conflicts: string[] } {
  const conflicts: string[] = []

  function pick(base: unknown, mine: unknown, theirs: unknown, path: string): unknown {
    if (bookkeeping.includes(path) || equal(mine, base) || equal(mine, theirs)) return theirs
    if (equal(theirs, base)) return mine
    if (!isObject(mine) || !isObject(theirs)) {
      conflicts.push(path)
      return winner === 'mine' ? mine : theirs
    }
    const before = isObject(base) ? base : {}
    const keys = Object.keys({ ...theirs, ...mine })
    const entries = keys.map((key) => [key, pick(before[key], mine[key], theirs[key], path ? `${path}.${key}` : key)])
    return Object.fromEntries(entries.filter(([, value]) => value !== undefined))
  }

  return { merged: pick(base, mine, theirs, '') as Body, conflicts }
}
