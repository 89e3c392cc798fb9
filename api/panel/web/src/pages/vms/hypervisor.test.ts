import { expect, test } from 'vitest'
import { hypervisorText, supports, withLimits } from './hypervisor'
import { sectionsOf, withoutHidden } from './settings'

const inputs = sectionsOf([]).flatMap((section) => section.inputs)
const vm = { name: 'web', cpus: 1, memory_bytes: 2 ** 30 }

test('the form marks the settings that the hypervisor lacks', () => {
  const marked = withLimits(inputs, 'xen').filter((input, i) => input !== inputs[i]).map(({ field }) => field)
  expect(marked).toEqual(expect.arrayContaining(['ha', 'tpm', 'cpu_topology.cores', 'snapshots.memory']))
  expect(marked).not.toContain('hardware_version')
  expect(withLimits(inputs, 'kvm')).toEqual(inputs)
})

test('the default of a cluster without KVM counts as the setting', () => {
  expect(hypervisorText({ ...vm, default_hypervisor: 'xen' })).toBe('Xen, HVM')
  expect(supports({ ...vm, default_hypervisor: 'xen' }, 'memory_snapshot')).toBe(false)
  expect(supports(vm, 'memory_snapshot')).toBe(true)
})

test('a move to KVM drops the Xen mode', () => {
  expect(withoutHidden({ ...vm, hypervisor: 'kvm', xen_mode: 'pv' }, {}).xen_mode).toBeUndefined()
  expect(withoutHidden({ ...vm, hypervisor: 'xen', xen_mode: 'pv' }, {}).xen_mode).toBe('pv')
})
