import { expect, it } from 'vitest'
import type { Objects } from '../api/client'
import { movesIn, removalsIn, rowsIn, warningsIn } from './plan'

it('lists first, and warns of, the VMs that a drain cannot move', () => {
  const plan = {
    index: 1,
    changes: [{ kind: 'task', key: 't', after: { verb: 'node.drain' } }],
    placements: [{ vm: 'default/a', decision: { node: 'n2', summary: '' } }],
    note_details: [
      { severity: 'info', code: 'local_disks', objects: ['vm/default/a'], text: 'has local disks' },
      { severity: 'info', code: 'unmovable', objects: ['vm/default/ab'], text: 'pinned' },
      { severity: 'info', code: 'stopped_vms', text: 'other' },
    ],
  } as Objects['Plan']
  const moves = [{ vm: 'default/ab', notes: [] }, { vm: 'default/a', node: 'n2', notes: ['has local disks'] }]
  expect(movesIn([plan])).toEqual({ moves, notes: ['other'] })
  expect(warningsIn([plan])).toMatchObject([{ text: 'pinned', objects: ['vm/default/ab'] }])
})

it('counts as lost whatever the plan does not move to the trash', () => {
  const changes = [{ kind: 'vm', key: 'default/a', before: {} }, { kind: 'volume', key: 'default/a', before: {} }]
  expect(removalsIn([{ index: 1, changes, trashed: ['vm/default/a'] }], changes)).toEqual({ trashed: [changes[0]], gone: [changes[1]] })
  expect(removalsIn([{ index: 1, changes }], changes).gone).toEqual(changes)
})

it('folds the rows that the user did not name, and masks provisional values', () => {
  const changes = [
    { kind: 'volume', key: 'default/root', before: {}, after: { owner_vm: 'new-id' } },
    { kind: 'vm', key: 'default/web', before: {}, after: { power: 'on' } },
  ]
  const { named, others } = rowsIn([{ index: 1, changes, subjects: ['vm/default/web'], provisional: ['new-id'] }], changes)
  expect(named).toEqual([changes[1]])
  expect(others).toMatchObject([{ kind: 'volume', after: { owner_vm: 'chosen when applied' } }])
  expect(rowsIn([{ index: 1, changes }], changes).named).toEqual(changes)
})
