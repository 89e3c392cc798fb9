import { expect, it } from 'vitest'
import { timelineOf } from './timeline'

it('draws every copy once, and one of unknown age as the oldest', () => {
  const now = Date.parse('2027-01-01T00:00:00Z')
  const copy = (id: string, hours?: number) => {
    const time = hours === undefined ? undefined : new Date(now - hours * 3600_000).toISOString()
    return { id, kind: id.split('/')[0]!, tenant: 'default', state: 'reachable', time }
  }
  const copies = [copy('backup/b', 2400), copy('backup/a', 2399), copy('backup/new', 1), copy('standby', -1), copy('volume/v')]
  const marks = timelineOf(copies, 10, now).lanes.flatMap((lane) => lane.marks)
  expect(marks.map((mark) => [mark.slot, ...mark.copies.map(({ id }) => id)])).toEqual([
    [9, 'volume/v'],
    [0, 'standby'],
    [9, 'backup/a', 'backup/b'],
    [3, 'backup/new'],
  ])
})
