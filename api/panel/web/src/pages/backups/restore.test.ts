import { expect, it } from 'vitest'
import { progressOf } from './restore'

it.each([
  ['the replaced volume', 3, 'ready', 'unknown'],
  ['a volume that is being filled', 7, 'pending', 'restoring'],
  ['a failed volume', 7, 'failed', 'failed'],
  ['a restored volume', 7, 'ready', 'ready'],
])('reports the progress of %s', (_, created, state, want) => {
  const replica = { name: 'r', kind: 'volume', node: 'node1', pool: 'local', of: 'default/root', of_id: 'id', state }
  const [disk] = progressOf({ index: 7, volumes: ['root'], notes: [] }, (name) => ({ name, id: 'id', pool: 'local', created }), [replica])
  expect(disk?.state).toBe(want)
})
