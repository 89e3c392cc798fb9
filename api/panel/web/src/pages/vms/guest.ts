import type { Objects } from '../../api/client'
import { unreachable } from '../../frame/unreachable.svelte'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/states'

type VM = Objects['VM']
type Instance = Objects['Instance']

/** Guest is a VM with what became of it. */
export interface Guest {
  vm: VM
  instance: Instance | undefined
}

/** addressesOf lists the addresses that the cluster assigned, and then any others that the guest reports. */
export function addressesOf({ vm, instance }: Guest): string | undefined {
  const assigned = vm.nics?.flatMap((nic) => nic.addresses ?? []) ?? []
  return [...new Set(assigned.concat(instance?.addresses ?? []))].join(', ') || undefined
}

/** Guests joins VMs and instances. A row stays the same object until one of the two changes. */
export class Guests {
  private known = new Map<string, Guest>()

  join(vms: readonly VM[], instanceOf: (id: string) => Instance | undefined, tenant = ''): Guest[] {
    const now = new Map<string, Guest>()
    for (const vm of vms) {
      if (tenant && vm.tenant !== tenant) continue
      const key = `${vm.tenant}/${vm.name}`
      const instance = instanceOf(vm.id ?? '')
      const before = this.known.get(key)
      now.set(key, before?.vm === vm && before.instance === instance ? before : { vm, instance })
    }
    this.known = now
    return [...now.values()]
  }
}

/** stateOf is the state of a guest in one word, as the filter takes it. */
export function stateOf({ vm, instance }: Guest, silent = unreachable.nodes): string {
  if (unreachable.guests && instance?.owner) return unreachable.guests.get(`${vm.tenant}/${vm.name}`) ?? 'unknown'
  if (silent.has(instance?.owner ?? '')) return 'unknown'
  if (instance?.migration) return 'migrating'
  if (instance?.reason === 'its import is incomplete') return 'incomplete'
  const state = instance?.state ?? 'pending'
  if (state === 'pending' && vm.power !== 'off' && instance?.recovery) return 'down'
  return state === 'pending' && vm.power === 'off' && !instance?.recovery?.unfenced ? 'stopped' : state
}

export function stateText(guest: Guest): string {
  return t[stateOf(guest)] ?? stateOf(guest)
}

export const hrefOf = (vm: VM): string => `/vms/${vm.tenant}/${vm.name}`

/** labelsOf returns the labels of a VM as key=value. */
export function labelsOf(vm: VM): string[] {
  return Object.entries(vm.labels ?? {}).map(([key, value]) => `${key}=${value}`)
}

export const toneOf = (guest: Guest): Tone => toneOfState(stateOf(guest))

export function toneOfState(state: string): Tone {
  const tones: Record<string, Tone> = { running: 'good', starting: 'busy', assigned: 'busy', migrating: 'busy', pending: 'warn', paused: 'warn', failed: 'bad', down: 'bad' }
  return ['unknown', 'incomplete'].includes(state) ? 'warn' : (tones[state] ?? 'idle')
}
