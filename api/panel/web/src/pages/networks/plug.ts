import { act } from '../../act/act.svelte'
import { tenantFlag } from '../../act/flags'
import type { Objects } from '../../api/client'
import { route } from '../../route.svelte'
import t from '../../texts/en/networks'

type VM = Objects['VM']
type Instance = Objects['Instance']

/** Plug is one interface of a VM in a network. */
export interface Plug {
  vm: VM
  network: string
  node: string // where the VM runs; empty: nowhere
  addresses: string[]
  firewalls: string[]
}

export function plugsOf(vms: readonly VM[], instanceOf: (id: string) => Instance | undefined, tenant = ''): Plug[] {
  return vms.flatMap((vm) => {
    if (tenant && vm.tenant !== tenant) return []
    const instance = instanceOf(vm.id ?? '')
    const node = instance && instance.state !== 'stopped' ? (instance.owner ?? '') : ''
    const nics = vm.nics ?? []
    return nics.map((nic): Plug => {
      const known = nic.addresses?.length ? nic.addresses : nics.length === 1 ? instance?.addresses : undefined
      return { vm, network: `${vm.tenant}/${nic.network}`, node, addresses: known ?? [], firewalls: nic.firewalls ?? [] }
    })
  })
}

/** remove deletes a network or a firewall, and goes back to the list. */
export function remove(kind: 'network' | 'firewall', row: { name: string; tenant?: string; modified?: number }): void {
  const tenant = row.tenant ?? 'default'
  act({
    title: t[kind].deleteTitle(row.name),
    verb: t.delete,
    done: t.deleted,
    danger: true,
    confirm: row.name,
    steps: [{ name: row.name, change: { method: 'DELETE', path: `/v1/${kind}s/${row.name}`, query: { tenant }, ifMatch: `"${row.modified}"` }, undo: { kind, name: row.name, tenant } }],
    command: () => [kind, 'delete', row.name, ...tenantFlag(tenant)],
    then: () => route.go(kind === 'network' ? '/networks' : '/networks/firewalls'),
  })
}

export const tabs = [
  { id: '', title: t.tabs.networks },
  { id: 'firewalls', title: t.tabs.firewalls },
  { id: 'forwards', title: t.tabs.forwards },
  { id: 'dns', title: t.tabs.dns },
  { id: 'map', title: t.tabs.map },
]
