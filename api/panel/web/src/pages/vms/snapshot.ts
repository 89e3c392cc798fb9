import { type Chosen, act } from '../../act/act.svelte'
import { flags, tenantFlag } from '../../act/flags'
import type { Objects } from '../../api/client'
import { snapshots as words } from '../../texts/en/vms'
import { supports } from './hypervisor'
import { shutdownChoices, shutdownFlags, shutdownOf } from './shutdown'

type VM = Objects['VM']

function addressOf({ name, tenant = 'default' }: VM): { path: string; query: { tenant: string }; inTenant: string[] } {
  return { path: `/v1/vms/${name}/snapshots`, query: { tenant }, inTenant: tenantFlag(tenant) }
}

// A name that says when: people rarely have a better one.
function proposed(): string {
  return `at-${new Date().toISOString().slice(0, 16).replace(/[T:]/g, '-')}`
}

export function takeSnapshot(vm: VM): void {
  const { path, query, inTenant } = addressOf(vm)
  const optionsOf = ({ description, memory, quiesce }: Chosen) => ({ description: description || undefined, memory: !!memory, quiesce: !!quiesce })
  act({
    title: words.take,
    verb: words.take,
    done: words.taken,
    choices: [
      { name: 'name', label: words.name, value: proposed() },
      { name: 'description', label: words.description, value: '' },
      ...(supports(vm, 'memory_snapshot') ? [{ name: 'memory', label: words.memory, hint: words.memoryHint }] : []),
      { name: 'quiesce', label: words.quiesce, hint: words.quiesceHint },
    ],
    steps: [{ name: vm.name, change: (chosen) => ({ method: 'POST', path, query, body: { name: chosen.name, ...optionsOf(chosen) } }) }],
    command: (_, chosen) => ['vm', 'snapshot', 'create', vm.name, String(chosen.name), ...flags(optionsOf(chosen)), ...inTenant],
  })
}

export function revertSnapshot(vm: VM, name: string): void {
  const { path, query, inTenant } = addressOf(vm)
  act({
    title: `${words.revert}: ${name}`,
    about: words.revertAbout,
    verb: words.revert,
    done: words.reverted,
    danger: true,
    choices: [{ name: 'safety', label: words.safety, hint: words.safetyHint, value: true }, ...shutdownChoices],
    steps: [{ name: vm.name, change: (chosen) => ({ method: 'POST', path: `${path}/${name}/revert`, query, body: { no_safety: !chosen.safety || undefined, shutdown: shutdownOf(chosen) } }) }],
    command: (_, chosen) => ['vm', 'snapshot', 'revert', vm.name, name, ...(chosen.safety ? [] : ['--safety=false']), ...shutdownFlags(chosen), ...inTenant],
  })
}

export function deleteSnapshot(vm: VM, name: string): void {
  const { path, query, inTenant } = addressOf(vm)
  act({
    title: `${words.delete} ${name}`,
    verb: words.delete,
    done: words.deleted,
    danger: true,
    steps: [{ name, change: { method: 'DELETE', path: `${path}/${name}`, query } }],
    command: () => ['vm', 'snapshot', 'delete', vm.name, name, ...inTenant],
  })
}
