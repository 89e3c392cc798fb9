import { expect, it, vi } from 'vitest'

vi.hoisted(() => {
  vi.stubGlobal('location', { origin: 'https://node1', host: 'node1', hash: '', pathname: '/', search: '' })
  vi.stubGlobal('addEventListener', () => {})
  vi.stubGlobal('document', { addEventListener: () => {} })
})
const { failoverOf, hypervisorOf, joinCommand, stateOf } = await import('./node')

const node = { name: 'node1', address: '10.0.0.1:7443' }

it('says whether the VMs of a node start elsewhere by themselves', () => {
  expect(failoverOf({ ...node, host_class: 'B' })).toBe('Automatic for VMs with HA enabled')
  expect(failoverOf({ ...node, host_class: 'D', host_class_reason: 'no watchdog' })).toBe('Only after the node is confirmed powered off: no watchdog')
  expect(failoverOf(node)).toBe('Only after the node is confirmed powered off')
})

it('shows a silent node as unreachable, and one that was shut down as offline', () => {
  expect(stateOf({ ...node, lease: 'fenced', lost: true }).text).toBe('Unreachable')
  expect(stateOf({ ...node, lease: 'fenced' }).text).toBe('Offline')
})

it('does not take a simulated hypervisor for one that has no acceleration', () => {
  expect(hypervisorOf({ ...node, hypervisor: { driver: 'sim', version: 'simulated', acceleration: 'none', simulated: true } })).toBe('simulated (no real VMs run)')
  expect(hypervisorOf({ ...node, hypervisor: { driver: 'libvirt', version: '9.0', acceleration: 'kvm' } })).toBe('libvirt, 9.0, kvm')
})

it('tells a new machine that it is to vote only', () => {
  expect(joinCommand('debvisor1-x', '10.0.0.1:7443', false)).toBe('debvisor join debvisor1-x@10.0.0.1:7443')
  expect(joinCommand('debvisor1-x', '10.0.0.1:7443', true)).toBe('debvisor join --witness debvisor1-x@10.0.0.1:7443')
})
