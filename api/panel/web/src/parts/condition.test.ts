import { expect, it } from 'vitest'
import { type Condition, withoutEffects } from './condition'

it('omits only what a listed failure explains', () => {
  const all = [
    { kind: 'node', name: 'node2', state: 'failing' },
    { kind: 'vm', name: 'web', state: 'failing', caused_by: 'node/node2' },
    { kind: 'pool', name: 'local', state: 'unknown', caused_by: 'node/node2' },
    { kind: 'vm', name: 'db', state: 'unknown', caused_by: 'node/node3' },
  ] as Condition[]
  expect(withoutEffects(all).map(({ name }) => name)).toEqual(['node2', 'web', 'db'])
})
