import { expect, test } from 'vitest'
import { aligned } from './past'

test('gaps stay gaps, and a metric without data has no line', () => {
  const metrics = [
    { metric: 'a', points: [{ t: 60, v: 1 }, { t: 240, v: 0 }] },
    { metric: 'b', points: [] },
  ]
  expect(aligned({ step_seconds: 60, metrics }, ['a', 'b'], String)).toEqual({
    times: [60, 120, 180, 240],
    series: [{ label: 'a', values: [1, null, null, 0] }],
  })
  expect(aligned(undefined, ['a'], String)).toEqual({ times: [], series: [] })
})
