import { expect, it } from 'vitest'
import { diff } from './diff'
import cases from './diff.cases.json'

it('lists the fields that differ, and no bookkeeping', () => {
  const before = { name: 'web', cpus: 2, modified: 3, disks: [{ name: 'root', size_bytes: 1 }] }
  const after = { name: 'web', cpus: 4, modified: 9, disks: [{ name: 'root', size_bytes: 1 }, { name: 'data' }] }
  expect(diff(before, after)).toEqual([
    { field: 'cpus', before: 2, after: 4 },
    { field: 'disks[1].name', before: undefined, after: 'data' },
  ])
  expect(diff(undefined, { name: 'new' })).toEqual([{ field: 'name', before: undefined, after: 'new' }])
  expect(diff(after, after)).toEqual([])
})

it.each(cases)('compares lists by identity: $name', ({ before, after, want }) => {
  const text = (value: unknown) => JSON.stringify(value) ?? 'none'
  const lines = diff(before, after).map((one) => `${one.field}: ${text(one.before)} -> ${text(one.after)} ${one.item ?? ''}`.trim())
  expect(lines).toEqual(want)
})
