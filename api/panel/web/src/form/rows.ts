import type { Field } from './schema'

const columnsMax = 4

const excludes = ({ when: a }: Field, { when: b }: Field): boolean =>
  !!a && !!b && a.field === b.field && !a.values?.some((value) => b.values?.includes(value))

const fitsCell = ({ type, multiline, list, one_of, input }: Field): boolean =>
  !['block', 'map', 'json_map', 'command', 'time'].includes(type) && !(multiline && !list) && !one_of && !input

/**
 * tableColumns arranges the common fields of a list's items as columns; undefined if they do not fit a table. Neighbors that
 * never apply together, such as ports and ICMP types, share a column.
 */
export function tableColumns(fields: readonly Field[]): Field[][] | undefined {
  const common = fields.filter((field) => field.common && !field.read_only)
  const columns: Field[][] = []
  for (const field of common) {
    const last = columns.at(-1)
    if (last?.every((other) => excludes(field, other))) last.push(field)
    else columns.push([field])
  }
  return columns.length && columns.length <= columnsMax && common.every(fitsCell) ? columns : undefined
}

/** widthOf is the grid track of a column. Lists, titled options and amounts get more room. */
export function widthOf(column: Field[]): string {
  if (column.some(({ multiline, type }) => multiline || type === 'size' || type === 'duration')) return 'minmax(0, 2fr)'
  const wide = column.some(({ list, titles }) => list || titles)
  return wide ? 'minmax(0, 1.3fr)' : 'minmax(0, 1fr)'
}
