import { expect, it } from 'vitest'
import type { Column } from './table'
import { fitWidths, isUsed, wantedWidth } from './widths'

type Row = { text?: string | number }
const column: Column<Row> = { id: 'problem', title: 'Problem', value: (row) => row.text, minor: true }

it('drops a secondary column only if every row is empty', () => {
  expect(isUsed(column, [{}, { text: '' }])).toBe(false)
  expect(isUsed(column, [{}, { text: 0 }])).toBe(true)
  expect(isUsed({ ...column, minor: false }, [{}])).toBe(true)
})

it('gives a long text the space that the short ones leave', () => {
  const wanted = ['web', 'x'.repeat(200)].map((text) => wantedWidth(column, [{ text }], ({ length }) => 8 * length))
  expect(fitWidths([...wanted, 240], [true, true, false], 1000, 130)).toEqual([80, 680, 240])
  expect(fitWidths([...wanted, 240], [true, true, false], 300, 130)).toEqual([80, 130, 240])
})
