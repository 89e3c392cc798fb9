import { expect, it, vi } from 'vitest'

vi.hoisted(() => vi.stubGlobal('location', { origin: 'https://node1' }))
const { fateOf } = await import('./fate')

it('says where a VM starts when its host is lost, or that it stays down', () => {
  const fate = { vm: 'default/web', from: 'node1', reason: '' }
  expect(fateOf({ ...fate, survives: true, to: 'node2', after_ns: 14e9 })).toEqual({ tone: 'good', text: 'Restarts on node2 after about 14 s' })
  expect(fateOf({ ...fate, survives: false })).toEqual({ tone: 'warn', text: 'Not restarted' })
})
