import type { Objects } from '../../api/client'
import { lacks } from '../../api/hypervisors'
import type { Input } from '../../parts/form'
import { settings as s } from '../../texts/en/vms'

type VM = Objects['VM']

export function hypervisorOf(vm: VM): string {
  return vm.hypervisor || vm.default_hypervisor || 'kvm'
}

/** hypervisorText names the hypervisor of a VM with its mode, e.g. Xen, HVM. */
export function hypervisorText(vm: VM): string {
  const names = hypervisorOf(vm) === 'xen' ? ['xen', vm.xen_mode || 'hvm'] : [hypervisorOf(vm)]
  return names.map((name) => s.values[name] ?? name).join(', ')
}

/** hasDisplay is false for PV and PVH guests, which have only a serial console. */
export function hasDisplay(vm: VM): boolean {
  return vm.graphics !== 'none' && vm.xen_mode !== 'pv' && vm.xen_mode !== 'pvh'
}

export function supports(vm: VM, capability: string): boolean {
  return !lacks[hypervisorOf(vm)]?.some(({ name }) => name === capability)
}

/** withLimits replaces the hint of each setting that a hypervisor lacks. It stays editable, so that the user can turn it off. */
export function withLimits(inputs: readonly Input[], hypervisor: string): Input[] {
  return inputs.map((input) => {
    const lack = lacks[hypervisor]?.find(({ settings }) => settings.some((setting) => `${input.field}.`.startsWith(`${setting}.`)))
    return lack ? { ...input, hint: s.unsupported(s.values[hypervisor] ?? hypervisor, lack.reason) } : input
  })
}
