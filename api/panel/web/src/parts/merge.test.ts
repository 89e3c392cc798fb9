import { expect, it } from 'vitest'
import { merge } from './merge'

const base = { modified: 1, mtu: 1500, labels: { a: '1' }, ports: ['80'] }

it('combines edits of different fields, at the newer revision', () => {
  const mine = { labels: { a: '1', b: '2' }, ports: ['80'] }
  const theirs = { ...base, modified: 2, labels: { c: '3' }, ports: ['443'] }
  expect(merge(base, mine, theirs, 'mine')).toEqual({ merged: { modified: 2, labels: { b: '2', c: '3' }, ports: ['443'] }, conflicts: [] })
})

it('names the fields that both changed, and lets either side win only those', () => {
  const mine = { ...base, mtu: 9000, ports: ['80', '22'] }
  const theirs = { ...base, modified: 2, ports: ['443'] }
  expect(merge(base, mine, theirs, 'mine')).toEqual({ merged: { ...mine, modified: 2 }, conflicts: ['ports'] })
  expect(merge(base, mine, theirs, 'theirs').merged).toEqual({ ...theirs, mtu: 9000 })
})
