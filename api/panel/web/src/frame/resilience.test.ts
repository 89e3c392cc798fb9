import { expect, it } from 'vitest'
import { factsOf, unreachableOf } from './resilience'

it('does not say that VMs on local disks lack room, or that VMs without HA are protected', () => {
  const survival = [{ nodes: 1, known: true, quorum: true, survives: false, vms: 3 }]
  const facts = factsOf({ leader: 'a', survival, protection: { vms: 3, protected: 0, local_disks: 3, restricted: 0 } } as never)
  expect(facts.map(({ text }) => text)).toEqual(['kept if 1 node fails', '0 of 3 VMs', 'enough if 1 node fails'])
  expect(facts[1]?.more).toBe('3 on local disks')
})

it('counts silent and fenced nodes as unreachable', () => {
  const members = [{ name: 'a', lease: 'live' }, { name: 'b', lease: 'live', silent: true }, { name: 'c', lease: 'fenced' }]
  expect([...unreachableOf({ members } as never)]).toEqual(['b', 'c'])
})

it('shows the protection as unknown while only the quorum is known', () => {
  const facts = factsOf({ leader: 'a', survival: [{ nodes: 1, quorum: true, known: false }] } as never)
  expect(facts.map(({ tone }) => tone)).toEqual(['good', 'idle'])
})

it('shows nothing as good without a leader', () => {
  const survival = [{ nodes: 1, known: true, quorum: true }]
  const facts = factsOf({ leader: '', survival, protection: { vms: 1, protected: 1 } } as never)
  expect(facts.map(({ tone }) => tone)).toEqual(['bad', 'bad', 'idle'])
})
