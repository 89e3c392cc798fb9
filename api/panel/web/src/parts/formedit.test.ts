import { expect, test } from 'vitest'
import { type Input, bodyOf, draftOf } from './form'

const inputs: Input[] = [
  { field: 'description', label: '' },
  { field: 'labels', label: '', type: 'labels' },
  { field: 'windows', label: '', type: 'phrases' },
  { field: 'not_after', label: '', type: 'moment' },
  { field: 'delay_ns', label: '', type: 'span' },
]
const stored = { labels: { owner: 'ada, "the first"', tag: '' }, windows: ['Sat,Sun 08:00-18:00'], not_after: '2030-01-01T10:00:59Z', delay_ns: 1.5e9 }

test('an edit leaves untouched fields exactly as they are', () => {
  const draft = { ...draftOf(inputs, stored), description: 'new' }
  expect(bodyOf(inputs, draft, stored).body).toEqual({ ...stored, description: 'new' })
})

test('adding a label keeps the values of the others', () => {
  const draft = draftOf(inputs, stored)
  draft.labels += ' env=a=b'
  expect(bodyOf(inputs, draft, stored).body.labels).toEqual({ ...stored.labels, env: 'a=b' })
})

test('a key with two values is refused', () => {
  expect(Object.keys(bodyOf(inputs, { labels: 'env=a, env=b' }).errors)).toEqual(['labels'])
})
