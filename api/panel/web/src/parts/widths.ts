import type { Column } from './table'

const sampleMax = 200 // rows whose texts are compared
const padding = 24 // px in a cell beside its text
const decoration = 16 // px for a dot in a cell, or the arrow of the sorted column

/** isUsed is false for a secondary column that is empty in every row. */
export function isUsed<T>(column: Column<T>, rows: readonly T[]): boolean {
  return !column.minor || !!column.measured || !rows.length || rows.some((row) => (column.value(row) ?? '') !== '')
}

/** wantedWidth is what a column needs to cut nothing. A cell that draws something else than its value declares its width. */
export function wantedWidth<T>(column: Column<T>, rows: readonly T[], measure: (text: string) => number): number {
  if (column.cell && column.width) return column.width
  const texts = rows.slice(0, sampleMax).map((row) => String(column.value(row) ?? ''))
  const longest = texts.reduce((a, b) => (b.length > a.length ? b : a), '')
  return Math.ceil(padding + Math.max(measure(column.title), measure(longest) + (column.cell ? decoration : 0)))
}

/** fitWidths cuts the widest of the flexible columns until all fit, but not below shrunkMin. The browser shares out what remains. */
export function fitWidths(wanted: readonly number[], flexible: readonly boolean[], room: number, shrunkMin: number): number[] {
  const cutTo = (limit: number): number[] => wanted.map((width, i) => (flexible[i] ? Math.min(width, limit) : width))
  let limit = Math.max(shrunkMin, Math.floor(room))
  while (limit > shrunkMin && cutTo(limit).reduce((a, b) => a + b, 0) > room) limit--
  return cutTo(limit)
}

let canvas: CanvasRenderingContext2D | null | undefined

/** textWidth measures in the panel's font. */
export function textWidth(text: string): number {
  if (canvas === undefined) {
    const { fontSize, fontFamily } = getComputedStyle(document.body)
    canvas = document.createElement('canvas').getContext('2d')
    if (canvas) canvas.font = `500 ${fontSize} ${fontFamily}`
  }
  return canvas?.measureText(text).width ?? 8 * text.length
}
