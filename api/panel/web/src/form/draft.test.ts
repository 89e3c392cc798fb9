import { expect, it } from 'vitest'
import { newDraft, resultOf, withChoice, withValue } from './draft'
import type { Field } from './schema'
import { Typed, TypedPairs, isMultiline, parse, textOf, unitOf } from './value'

const field = (name: string, type = 'text', more: Partial<Field> = {}): Field => ({ name, type, ...more })
const when = (name: string, ...values: string[]): Partial<Field> => ({ when: { field: name, values } })

const every = field('every_ns', 'duration', { one_of: 'Schedule' })
const fields = [
  field('driver', 'text', { default: 'dir' }),
  field('shared', 'boolean', when('driver', 'dir')),
  field('device', 'text', when('shared', '*')),
  field('zfs', 'block', { ...when('driver', 'zfs'), required: true, fields: [field('dataset', 'text', { required: true })] }),
  field('cron', 'text', { one_of: 'Schedule' }),
  every,
  field('end', 'time'),
  field('rules', 'block', { list: true, fields: [field('percent', 'number')] }),
]

it('keeps untouched and unknown fields exactly', () => {
  const stored = { shared: true, device: ' a ', every_ns: 1, end: '2027-01-01T00:00:01.5Z', rules: [{ percent: 0, new: '' }], future: [1] }
  expect(resultOf(fields, stored).body).toEqual(stored)
  expect(resultOf(fields, withValue(stored, 'device', new Typed('b'))).body).toEqual({ ...stored, device: 'b' })
})

it('omits the fields of another type, and restores them when the type returns', () => {
  const zfs = withValue({ shared: true, device: 'sda' }, 'driver', 'zfs')
  expect(resultOf(fields, zfs).body).toEqual({ driver: 'zfs', zfs: {} })
  expect(resultOf(fields, zfs).missing).toEqual(['zfs.dataset'])
  expect(resultOf(fields, withValue(zfs, 'driver', undefined)).body).toEqual({ shared: true, device: 'sda' })
})

it('keeps stored values that contradict a hint', () => {
  const stored = { driver: 'rbd', shared: true, cron: '@daily', every_ns: 5 }
  expect(resultOf(fields, withValue(stored, 'end', new Typed(''))).body).toEqual(stored)
})

it('keeps an empty stored text of a hidden field', () => {
  expect(resultOf(fields, { device: '' }).body).toEqual({ device: '' })
})

it('does not send a proposed value that does not apply', () => {
  const network = [field('driver'), field('bridge', 'text', { ...when('driver', 'bridge'), initial: 'br0' })]
  expect(resultOf(network, newDraft(network, { driver: 'nat' })).body).toEqual({ driver: 'nat' })
})

it('sends only the chosen alternative', () => {
  const draft = withValue(withChoice({ cron: '@daily' }, every), 'every_ns', new Typed('1m30s'))
  expect(resultOf(fields, draft).body).toEqual({ every_ns: 90e9 })
})

it('reports unreadable input at its path', () => {
  expect(Object.keys(resultOf(fields, { rules: [{}, { percent: new Typed('half') }] }).errors)).toEqual(['rules[1].percent'])
})

it.each<[Field, unknown]>([
  [field('a', 'size'), 1536 << 20],
  [field('a', 'duration'), 0],
  [field('a', 'duration'), 365 * 86_400e9],
  [field('a', 'integer', { list: true }), [80, 100]],
  [field('a', 'text', { list: true }), ['vm in (a, b)', 'x']],
  [field('a'), 'two\nlines\n'],
  [field('a', 'command'), ['sh', '-c', `echo "it's" \\ $HOME\nexit`, '']],
  [field('a', 'command', { list: true }), [['a', 'b\nc'], ['d']]],
])('reads back what it shows: %j %j', (one, value) => {
  const typed = new Typed(textOf(one, value), { unit: unitOf(one, value), multiline: isMultiline(one, value) })
  expect(parse(one, typed)).toEqual(value)
})

it.each<[string, unknown]>([
  ['integer', new Typed('1.5')],
  ['size', new Typed('big')],
  ['time', new Typed('incomplete')],
  ['command', new Typed(`echo 'a`)],
  ['map', new TypedPairs([['a', '1'], ['a', '2']])],
  ['map', new TypedPairs([['', '1']])],
  ['json_map', new TypedPairs([['a', 'blue']])],
])('refuses a bad %s', (type, input) => {
  expect(() => parse(field('a', type), input)).toThrow()
})
