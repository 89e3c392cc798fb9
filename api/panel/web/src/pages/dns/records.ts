import type { Objects } from '../../api/client'
import { diff } from '../../parts/diff'

type DNSRecord = Objects['DNSRecord']

/** rowsMax is how many records the table edits at once. */
export const rowsMax = 200

const stemLengthMax = 58 // leaves room for a number

/** withNames gives each new record an unused name, such as shop-www-a. */
export function withNames(rows: readonly DNSRecord[], taken: readonly string[]): DNSRecord[] {
  const used = new Set(taken)
  return rows.map((row) => {
    if (row.name) return row
    const words = `${row.zone} ${row.host} ${row.type}`.replace('*', 'wildcard').toLowerCase()
    const stem = words.replace(/[^a-z\d]+/g, '-').slice(0, stemLengthMax).replace(/-$/, '')
    let name = stem
    for (let n = 2; used.has(name); n++) name = `${stem}-${n}`
    used.add(name)
    return { ...row, name }
  })
}

/** operationsOf turns the stored records into the edited ones. Each operation names the revision that the user saw. */
export function operationsOf(stored: readonly DNSRecord[], edited: readonly DNSRecord[]): { op: string; body: Partial<DNSRecord> }[] {
  const removed = stored.filter(({ name }) => !edited.some((row) => row.name === name))
  const changed = edited.filter((row) => diff(stored.find(({ name }) => name === row.name), row).length)
  return [
    ...removed.map(({ tenant, name, modified }) => ({ op: 'dns_record.delete', body: { tenant, name, modified } })),
    ...changed.map((body) => ({ op: 'dns_record.put', body })),
  ]
}
