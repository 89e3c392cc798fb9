import { expect, it } from 'vitest'
import { Guests, addressesOf, stateOf, toneOf } from './guest'

const vm = (name: string, more = {}) => ({ id: `id-${name}`, name, tenant: 'default', cpus: 1, memory_bytes: 1, ...more })
const instance = (state: string, more = {}) => ({ name: 'x', vm: 'x', state, ...more })

it('lists assigned addresses first, also before the guest reports any', () => {
  const web = vm('web', { nics: [{ network: 'default', addresses: ['10.213.0.5'] }] })
  expect(addressesOf({ vm: web, instance: undefined })).toBe('10.213.0.5')
  expect(addressesOf({ vm: web, instance: instance('running', { addresses: ['10.0.3.1', '10.213.0.5'] }) })).toBe('10.213.0.5, 10.0.3.1')
})

it('keeps the rows of guests that did not change', () => {
  const guests = new Guests()
  const running = instance('running')
  const all = [vm('a'), vm('b')]
  const first = guests.join(all, () => running)
  const second = guests.join([all[0]!, { ...all[1]!, cpus: 2 }], () => running)
  expect(second[0]).toBe(first[0])
  expect(second[1]).not.toBe(first[1])
  expect(guests.join(all, () => running, 'other')).toEqual([])
})

it('tells the state of a guest in one word', () => {
  expect(stateOf({ vm: vm('a', { power: 'off' }), instance: undefined })).toBe('stopped')
  expect(stateOf({ vm: vm('a'), instance: instance('running', { migration: {} }) as never })).toBe('migrating')
  expect(stateOf({ vm: vm('a'), instance: instance('running', { owner: 'node2' }) }, new Set(['node2']))).toBe('unknown')
  expect(toneOf({ vm: vm('a'), instance: instance('failed') })).toBe('bad')
})
