import { expect, it, vi } from 'vitest'
import { Finder, chosenOf, halves, reached, sortRows, toggleAll, windowOf } from './table'

it('sorts as people count, and leaves what is unknown at the end', () => {
  const names = ['web10', 'web2', undefined, 'Web1']
  expect(sortRows(names, (n) => n, false)).toEqual(['Web1', 'web2', 'web10', undefined])
  expect(sortRows(names, (n) => n, true)).toEqual(['web10', 'web2', 'Web1', undefined])
})

it('finds rows that have every word, in a list of 20,000 well within a frame', () => {
  const rows = Array.from({ length: 20_000 }, (_, i) => ({ name: `vm-${i}`, state: i % 2 ? 'running' : 'stopped' }))
  const finder = new Finder<(typeof rows)[number]>((row) => `${row.name} state:${row.state}`)
  expect(finder.find(rows, 'VM-1999 state:running').length).toBe(6) // 1999 and 19991 to 19999 with odd numbers
  expect(finder.find(rows, '')).toBe(rows)
  expect(finder.find(rows, 'nowhere')).toEqual([])
})

it('finds the same letter by letter as at once, in whichever order they come', () => {
  const rows = ['web1', 'web12', 'db1', 'web2 db'].map((name) => ({ name }))
  const finder = new Finder<(typeof rows)[number]>((row) => row.name)
  const names = (query: string, among = rows) => finder.find(among, query).map(({ name }) => name)
  expect(['w', 'web', 'web1', 'web', 'web d', 'db'].map((query) => names(query).length)).toEqual([3, 3, 2, 3, 1, 2])
  expect([names('web1', rows.slice(1)), names('web12', rows.slice(0, 1))]).toEqual([['web12'], []])
  expect([names('2db'), names('1 1'), names('db web')]).toEqual([[], ['web1', 'web12', 'db1'], ['web2 db']]) // no word reaches from one row into the next
})

it('has read every row before somebody types', async () => {
  const rows = Array.from({ length: 1000 }, (_, i) => ({ name: `vm-${i}` }))
  const read = vi.fn((row: { name: string }) => row.name)
  const finder = new Finder(read)
  finder.prepare(rows, 300)
  await vi.waitFor(() => expect(read).toHaveBeenCalledTimes(1000))
  finder.find(rows, 'vm-1')
  expect(read).toHaveBeenCalledTimes(1000)
})

it('draws what is in sight and no more', () => {
  expect(windowOf(20_000, 36, 36_000, 720, 10)).toEqual({ from: 990, to: 1030 })
  expect(windowOf(5, 36, 0, 720)).toEqual({ from: 0, to: 5 })
  expect(windowOf(0, 36, 400, 720)).toEqual({ from: 0, to: 0 })
})

it('takes long names apart near their middle, between words where it can', () => {
  expect(['ada-lovelace-of-the-analytical-engine', 'vm-0123456789abcdef0123', 'user:ada-lovelace'].map(halves)).toEqual([['ada-lovelace-of-the-', 'analytical-engine'], ['vm-012345678', '9abcdef0123'], ['user:ada-', 'lovelace']])
})

it('does to many what is asked of those that one sees', () => {
  const keyOf = (row: string): string => row
  const selected = new Set(['web1', 'web2', 'db1', 'db2', 'db3']) // before the filter hid three
  const found = ['web1', 'web2', 'web3']
  expect(chosenOf(found, selected, keyOf)).toEqual(['web1', 'web2'])
  toggleAll(found, selected, keyOf)
  expect(chosenOf(found, selected, keyOf)).toEqual(found)
  toggleAll(found, selected, keyOf)
  expect([...selected]).toEqual(['db1', 'db2', 'db3'])
})

it('has the keyboard always lead to one of the rows that are drawn', () => {
  expect(reached(-1, { from: 0, to: 3 })).toBe(0)
  expect(reached(50, { from: 0, to: 3 })).toBe(2)
  expect(reached(50, { from: 40, to: 80 })).toBe(50)
  expect(reached(50, { from: 60, to: 80 })).toBe(60)
})

it('matches a quoted term as a whole word', () => {
  const labeled = [{ text: 'env=prod a' }, { text: 'b env=production' }, { text: 'c env=prod' }]
  const finder = new Finder<{ text: string }>(({ text }) => text)
  expect(finder.find(labeled, '"env=prod"')).toEqual([labeled[0], labeled[2]])
  expect(finder.find(labeled, '"env=prod')).toEqual(labeled)
})
