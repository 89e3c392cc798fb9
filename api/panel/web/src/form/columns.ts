import type { Body } from '../parts/form'
import type { Column } from '../parts/table'
import { isSet } from './draft'
import { type Field, type Schema, type Stored, display, labelOf } from './schema'

const columnsMax = 5

/** columnsOf makes columns of the first common fields that some row has. The name comes first. */
export function columnsOf(schema: Schema, rows: readonly Stored[]): Column<Stored>[] {
  const valueOf = (row: object, field: Field): unknown => (row as Body)[field.name]
  const short = (schema.fields ?? []).filter((field) => field.common && field.type !== 'block' && !field.multiline)
  const used = short.filter((field) => !rows.length || rows.some((row) => isSet(valueOf(row, field))))
  return used.slice(0, columnsMax).map((field, i) => ({
    id: field.name,
    title: labelOf(field),
    minor: i > 1,
    value: (row) => display(field, valueOf(row, field)),
  }))
}
