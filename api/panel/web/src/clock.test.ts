import { expect, test } from 'vitest'
import { noteTime } from './clock'
import { ago } from './format'

test('ages follow a cluster time that is ahead', () => {
  const hour = 3_600_000
  const now = Date.now()
  noteTime(new Response('', { headers: { 'X-Debvisor-Time': new Date(now + 8.5 * hour).toISOString() } }))
  expect(ago(now)).toBe(ago(now, now + 8 * hour))
  noteTime(new Response(''))
  expect(ago(now - 1.5 * hour)).toBe(ago(now, now + hour))
})
