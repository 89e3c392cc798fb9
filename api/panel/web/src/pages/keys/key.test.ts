import { expect, it, vi } from 'vitest'

vi.hoisted(() => {
  vi.stubGlobal('location', { origin: 'https://node1', host: 'node1', hash: '', pathname: '/', search: '' })
  vi.stubGlobal('localStorage', { getItem: () => null, setItem: () => {}, removeItem: () => {} })
  vi.stubGlobal('matchMedia', () => ({ matches: false, addEventListener: () => {} }))
  vi.stubGlobal('addEventListener', () => {})
})
const { changeKey, stateOf } = await import('./key')

it('changes the key as it was read, and empties what the form leaves out', () => {
  const { steps } = changeKey({ name: 'ci', role: 'viewer', tenants: ['shop'], modified: 7 }, { name: 'ci', role: 'operator', owner: 'ada' })
  expect(steps[0]!.change).toEqual({ method: 'PUT', path: '/v1/api_keys/ci', ifMatch: '"7"', body: { role: 'operator', all_tenants: true, any_address: true } })
})

it('shows that the owner of a key has to sign in', () => {
  const state = (days: number) => stateOf({ name: 'ci', role: 'viewer', sign_in_due: new Date(Date.now() + days * 86_400_000).toISOString() }).text
  expect([state(20), state(3), state(-1)]).toEqual(['Valid', 'Sign-in due', 'Suspended'])
})
