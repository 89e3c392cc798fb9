import { expect, it } from 'vitest'
import { askedOf, entriesOf } from './journal'

const record = { index: 7, term: 1, time: '2026-01-01T00:00:00Z', hash: '' }

it('tells of a change in one line, and of refused requests in one each', () => {
  const subjects = [{ kind: 'vm', key: 'default/a', name: 'a', action: 'delete' }]
  expect(entriesOf({ ...record, op: 'vm.delete', by: 'user:ada', subjects })).toMatchObject([{ action: { did: 'deleted VM', name: 'a' } }])
  const items = [{ time: record.time, by: 'user:eve', verb: 'create', kind: 'tenant', requests: ['r'], count: 3, code: 'forbidden' }]
  const access = { node: 'n', items, strangers: [{ class: 'password', count: 2 }] }
  expect(entriesOf({ ...record, op: 'access.note', access })).toMatchObject([
    { action: { did: 'tried to create tenant', detail: '× 3' }, outcome: 'forbidden' },
    { action: { did: 'password', detail: '× 2' }, by: 'unauthenticated clients' },
  ])
})

it('asks for the same, whatever the table is filtered by', () => {
  const asked = (address: string): string => askedOf(new URLSearchParams(address), ['since', 'actor'])
  expect(asked('')).toBe('since=24h&actor=')
  expect(asked('actor=user:ada&q=we&sort=-by')).toBe(asked('q=web&actor=user:ada'))
  expect(asked('actor=user:ada')).not.toBe(asked('actor=user:bob'))
})
