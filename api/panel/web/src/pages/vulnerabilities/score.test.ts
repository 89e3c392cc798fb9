import { expect, it } from 'vitest'
import { rated, worstOf } from './score'

it('is green only for a known 0', () => {
  expect([null, undefined, 0, 6.9, 7].map((score) => rated(score).tone)).toEqual(['idle', 'idle', 'good', 'warn', 'bad'])
})

it('never lets a clean VM hide an unknown one', () => {
  expect([[0, null], [0, undefined], [null, 3], [], [0]].map(worstOf)).toEqual([null, undefined, 3, undefined, 0])
})
