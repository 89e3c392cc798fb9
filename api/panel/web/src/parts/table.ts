import type { Snippet } from 'svelte'

/** Column is one column of a table of objects. */
export interface Column<T> {
  id: string
  title: string
  /** What is sorted and filtered by, and shown where there is no cell. */
  value: (row: T) => string | number | undefined
  cell?: Snippet<[T]>
  width?: number // in px, for a column with a cell; otherwise the content decides
  end?: boolean // to the right, for figures
  minor?: boolean // left out on a phone
  roomy?: boolean // left out but on a wide screen, so that names stand there whole
  hidden?: boolean // until somebody chooses it
  measured?: boolean // its value changes while the row stays the same, so the filter ignores it
}

const collator = new Intl.Collator('en', { numeric: true, sensitivity: 'base' })

/** sortRows orders rows by what a column says of them; equal ones stay as they were. */
export function sortRows<T>(rows: readonly T[], value: (row: T) => string | number | undefined, down: boolean): T[] {
  const keyed = rows.map((row) => ({ row, key: value(row) }))
  const sign = down ? -1 : 1
  keyed.sort((a, b) => {
    if (a.key === b.key) return 0
    if (a.key === undefined || a.key === '') return 1 // what is unknown comes last, whichever way
    if (b.key === undefined || b.key === '') return -1
    if (typeof a.key === 'number' && typeof b.key === 'number') return sign * (a.key - b.key)
    return sign * compare(String(a.key), String(b.key))
  })
  return keyed.map((one) => one.row)
}

// Comparing as people do is slow; most names differ in what a machine sees, too.
function compare(a: string, b: string): number {
  return collator.compare(a, b)
}

/** termsOf splits a filter into terms. A term in quotes matches whole words only: "env=prod" does not find env=production. */
function termsOf(query: string): string[] {
  return [...query.toLowerCase().matchAll(/"([^"\n]+)"|[^\s"]+/g)].map(([term, quoted]) => (quoted ? ` ${quoted} ` : term))
}

/**
 * Finder finds rows by words, each of which has to be somewhere in the row. It
 * keeps the text of each row, which never changes, and all of them as one: to
 * search that is several times as quick as to look into each row.
 */
export class Finder<T extends object> {
  private texts = new WeakMap<T, string>()
  private all: { rows: readonly T[]; text: string; ends: number[] } = { rows: [], text: '', ends: [] }

  constructor(private textOf: (row: T) => string) {}

  private read(row: T): string {
    let text = this.texts.get(row)
    if (text === undefined) {
      text = ` ${this.textOf(row).toLowerCase()} `
      this.texts.set(row, text)
    }
    return text
  }

  private join(rows: readonly T[]): void {
    const texts = rows.map((row) => this.read(row))
    let end = 0
    this.all = { rows, text: texts.join('\n'), ends: texts.map((text) => (end += text.length + 1)) }
  }

  find(rows: readonly T[], query: string): readonly T[] {
    const [first, ...others] = termsOf(query).sort((a, b) => b.length - a.length) // the longest is the rarest
    if (!first) return rows
    if (rows !== this.all.rows) this.join(rows)
    const { text, ends } = this.all
    const found: T[] = []
    let i = 0
    for (let at = text.indexOf(first); at >= 0; at = text.indexOf(first, ends[i++])) {
      while (ends[i]! <= at) i++
      const row = rows[i]!
      if (others.every((word) => this.read(row).includes(word))) found.push(row)
    }
    return found
  }

  /** prepare reads the rows ahead, a few at a time, so that the first letter is no slower than the next. It ends with the function that it returns. */
  prepare(rows: readonly T[], atOnce = 250): () => void {
    let from = 0
    const step = (): void => {
      for (const row of rows.slice(from, (from += atOnce))) this.read(row)
      if (from < rows.length) timer = setTimeout(step)
    }
    let timer = setTimeout(step)
    return () => clearTimeout(timer)
  }
}

/** isLong tells a name that may need more than a line on a phone. */
export function isLong(value: unknown): value is string {
  return typeof value === 'string' && value.length > 12 && !value.includes(' ')
}

/** halves takes a name apart where it can go on in a second line: near its middle, after a sign that parts words where there is one. */
export function halves(name: string): [string, string] {
  const middle = Math.ceil(name.length / 2)
  const away = (at: number): number => Math.abs(at - middle)
  const ends = [...name.matchAll(/[-./:_,@]/g)].map(({ index }) => index + 1).sort((a, b) => away(a) - away(b))
  const end = ends[0] && away(ends[0]) <= name.length / 8 ? ends[0] : middle
  return [name.slice(0, end), name.slice(end)]
}

/** windowOf is which rows of a long list are drawn: those in sight, and some around. */
export function windowOf(count: number, height: number, scrolled: number, view: number, around = 12): { from: number; to: number } {
  const from = Math.max(0, Math.min(count, Math.floor(scrolled / height) - around))
  return { from, to: Math.min(count, Math.ceil((scrolled + view) / height) + around) }
}

/** reached is the row that the keyboard leads to: the one that it was at last, or else the nearest that is drawn. */
export function reached(last: number, { from, to }: { from: number; to: number }): number {
  return Math.min(Math.max(last, from), to - 1)
}

/** chosenOf are the rows that are selected and match the filter: nothing is done to those that nobody sees. */
export function chosenOf<T>(found: readonly T[], selected: ReadonlySet<string>, keyOf: (row: T) => string): T[] {
  return selected.size ? found.filter((row) => selected.has(keyOf(row))) : []
}

/** toggleAll selects all that match the filter, or none of them once all are; the others stay as they are. */
export function toggleAll<T>(found: readonly T[], selected: Set<string>, keyOf: (row: T) => string): void {
  const all = found.every((row) => selected.has(keyOf(row)))
  for (const key of found.map(keyOf)) {
    if (all) selected.delete(key)
    else selected.add(key)
  }
}

/** withIDs gives each row an ID that is unique even where keys repeat. */
export function withIDs<T>(rows: readonly T[], keyOf: (row: T) => string): { id: string; row: T }[] {
  const counts = new Map<string, number>()
  return rows.map((row) => {
    const key = keyOf(row)
    const count = counts.get(key) ?? 0
    counts.set(key, count + 1)
    return { id: `${count} ${key}`, row }
  })
}
