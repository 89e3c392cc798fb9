import { expect, it } from 'vitest'
import { type Input, bodyOf, draftOf, parseSpan, spanOf, onlyUnfilled } from './form'

const inputs: Input[] = [
  { field: 'name', label: 'Name' },
  { field: 'tenants', label: 'Tenants', type: 'list' },
  { field: 'quota.cpus', label: 'CPUs', type: 'number' },
  { field: 'quota.memory_bytes', label: 'Memory', type: 'size' },
  { field: 'kept_ns', label: 'Kept', type: 'span' },
  { field: 'disabled', label: 'Disabled', type: 'check' },
]

it('gives back an object that nobody changed', () => {
  const from = { name: 'a', tenants: ['x', 'y'], quota: { cpus: 0, memory_bytes: 3 * 2 ** 30 }, kept_ns: 5400e9, other: 1, modified: 7 }
  const { modified: _, ...rest } = from
  expect(bodyOf(inputs, draftOf(inputs, from), from)).toEqual({ body: rest, errors: {} })
})

it('leaves out what says nothing, and tells what it cannot read', () => {
  const draft = { ...draftOf(inputs), name: ' b ', tenants: ' ' }
  expect(bodyOf(inputs, draft).body).toEqual({ name: 'b' })
  expect(bodyOf(inputs, { ...draft, 'quota.memory_bytes': 'much' }).errors).toEqual({ 'quota.memory_bytes': expect.any(String) })
})

it('reads numbers as pages write them', () => {
  const read = (typed: string) => bodyOf(inputs, { ...draftOf(inputs), 'quota.cpus': typed })
  expect(['120,000', '120000', '1.5'].map((typed) => read(typed).body)).toEqual([120_000, 120_000, 1.5].map((cpus) => ({ quota: { cpus } })))
  expect(read('1,5').errors).toEqual({ 'quota.cpus': expect.any(String) })
})

it('reads and writes times', () => {
  expect(parseSpan('1h30m')).toBe(5400)
  expect(['1 year', '90 days', '2 min', '1 h 30 min', '1 d 1 h 1 min 1 s'].map(parseSpan)).toEqual([31_536_000, 7_776_000, 120, 5400, 90_061])
  expect(['soon', '2 months', '5', '1 dog'].map(parseSpan)).toEqual([undefined, undefined, undefined, undefined])
  expect(spanOf(parseSpan('90d')!)).toBe('90d')
})

it('takes phrases apart at commas only, and puts them together again', () => {
  const inputs = [{ field: 'windows', label: 'Windows', type: 'phrases' as const }]
  const from = { windows: ['Mon-Fri 08:00-18:00', 'Sat 10:00-12:00'] }
  expect(bodyOf(inputs, draftOf(inputs, from)).body).toEqual(from)
})

it('tells a field that is still empty from one that is wrong', () => {
  const problem = { code: 'invalid', fields: { 'disks[0].pool': 'any words' } }
  expect(onlyUnfilled(problem, { disks: [{}] })).toBe(true)
  expect(onlyUnfilled(problem, { disks: [{ pool: 'nas' }] })).toBe(false)
  expect(onlyUnfilled({ ...problem, code: 'limit' }, {})).toBe(false)
})
