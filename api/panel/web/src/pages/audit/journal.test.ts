import { expect, it } from 'vitest'
import { askedOf, linesOf } from './journal'

const record = { index: 7, term: 1, time: '2026-01-01T00:00:00Z', hash: '' }

it('tells of a change in one line, and of refused requests in one each', () => {
  const changes = ['a', 'b', 'c', 'd'].map((key) => ({ kind: 'vm', key }))
  expect(linesOf({ ...record, op: 'vm.put', by: 'user:ada', changes })).toMatchObject([{ key: '7', what: 'vm.put', on: 'VM a, VM b, VM c, +1', outcome: 'done' }])
  const items = [{ time: record.time, by: 'user:eve', verb: 'create', kind: 'tenant', requests: ['r'], count: 3, code: 'forbidden' }]
  expect(linesOf({ ...record, op: 'audit.note', access: { node: 'n', items, strangers: [{ class: 'password', count: 2 }] } })).toMatchObject([
    { what: 'tenant.create × 3', outcome: 'forbidden' },
    { what: 'password × 2', by: 'unauthenticated clients' },
  ])
})

it('asks for the same, whatever the table is filtered by', () => {
  const asked = (address: string): string => askedOf(new URLSearchParams(address), ['since', 'actor'])
  expect(asked('')).toBe('since=24h&actor=')
  expect(asked('actor=user:ada&q=we&sort=-by')).toBe(asked('q=web&actor=user:ada'))
  expect(asked('actor=user:ada')).not.toBe(asked('actor=user:bob'))
})
