import { expect, it, vi } from 'vitest'

vi.hoisted(() => {
  vi.stubGlobal('location', { origin: 'https://node1', host: 'node1', hash: '', pathname: '/', search: '' })
  vi.stubGlobal('addEventListener', () => {})
  vi.stubGlobal('document', { addEventListener: () => {} })
})
const { answerOf } = await import('./board')

it('tells a board that does not answer from one that has not been asked', () => {
  const at = '2026-01-02T03:04:05Z'
  expect([undefined, { at, reason: 'no route' }, { at, power: 'off' }, { at, power: 'on', warning: 'no UUID' }].map((said) => [answerOf(said).tone, answerOf(said).text])).toEqual([
    ['idle', 'Not checked yet'],
    ['bad', 'Unreachable'],
    ['good', 'Powered off'],
    ['warn', 'Powered on'],
  ])
})
