import { type Act, type Chosen, type Step, act } from '../../act/act.svelte'
import { tenantFlag } from '../../act/flags'
import type { Objects } from '../../api/client'
import { live } from '../../live/store.svelte'
import t, { one } from '../../texts/en/vms'
import { deleteQuery, purgeChoice } from '../trash/trash'

type VM = Objects['VM']

function steps(vms: VM[], change: (vm: VM) => Step['change']): Step[] {
  return vms.map((vm) => ({ name: vm.name, change: change(vm), undo: { kind: 'vm', name: vm.name, tenant: vm.tenant } }))
}

function command(verb: string, vms: VM[]): (step: Step, chosen: Chosen) => string[] {
  const tenant = vms[0]?.tenant
  return (_, chosen) => ['vm', verb, ...vms.filter((vm) => vm.tenant === tenant).map((vm) => vm.name), ...['force', 'purge'].filter((flag) => chosen[flag]).map((flag) => `--${flag}`), ...(tenant && tenant !== 'default' ? ['--tenant', tenant] : [])]
}

const force = { name: 'force', label: t.force, hint: t.forceHint }

function open(verb: string, title: string, vms: VM[], more: Pick<Act, 'done' | 'steps'> & Partial<Act>, then?: () => void): void {
  act({ title: t.many(title, vms.map((vm) => vm.name)), verb: title, command: command(verb, vms), then, ...more })
}

function post(vm: VM, verb: string, body: unknown = {}): Exclude<Step['change'], (chosen: Chosen) => unknown> {
  return { method: 'POST', path: `/v1/vms/${vm.name}/${verb}`, query: { tenant: vm.tenant ?? 'default' }, body }
}

export function startVMs(vms: VM[], then?: () => void): void {
  open('start', t.start, vms, { done: t.started, steps: steps(vms, (vm) => post(vm, 'start')) }, then)
}

export function stopVMs(vms: VM[], then?: () => void): void {
  open('stop', t.stop, vms, { done: t.stopped, choices: [force], steps: steps(vms, (vm) => (chosen) => post(vm, 'stop', { force: !!chosen.force })) }, then)
}

export function restartVMs(vms: VM[], then?: () => void): void {
  open('restart', t.restart, vms, { done: t.restarted, choices: [force], steps: steps(vms, (vm) => (chosen) => post(vm, 'restart', { force: !!chosen.force })) }, then)
}

export function deleteVMs(vms: VM[], then?: () => void): void {
  const confirm = vms.length === 1 ? vms[0]!.name : String(vms.length)
  open(
    'delete',
    t.delete,
    vms,
    {
      done: t.deleted,
      danger: true,
      confirm,
      choices: [purgeChoice],
      steps: steps(vms, (vm) => (chosen) => ({ method: 'DELETE', path: `/v1/vms/${vm.name}`, query: deleteQuery(vm.tenant, chosen), ifMatch: `"${vm.modified}"` })),
    },
    then,
  )
}

/** moveVMs moves the one VM that it is given. */
export function moveVMs([vm]: VM[]): void {
  const owner = live.list('instance').get(vm?.id ?? '')?.owner
  if (vm) migrateVM(vm, live.list('node').items.map((node) => node.name).filter((node) => node !== owner))
}

export function migrateVM(vm: VM, nodes: string[]): void {
  const tenant = vm.tenant && vm.tenant !== 'default' ? ['--tenant', vm.tenant] : []
  open('migrate', one.migrate, [vm], {
    about: one.migrateAbout,
    done: one.migrated,
    choices: [
      { name: 'node', label: one.to, value: '', options: [{ value: '', label: one.anywhere }, ...nodes.map((node) => ({ value: node, label: node }))] },
      { name: 'copy_storage', label: one.copyStorage, hint: one.copyStorageHint, value: true },
    ],
    steps: [{ name: vm.name, change: (chosen) => post(vm, 'migrate', { node: chosen.node || undefined, copy_storage: !!chosen.copy_storage }) }],
    command: (_, chosen) => ['vm', 'migrate', vm.name, ...(chosen.node ? ['--to', String(chosen.node)] : []), ...(chosen.copy_storage ? ['--copy-storage'] : []), ...tenant],
  })
}

/** renameVM calls then with the new name. */
export function renameVM(vm: VM, then: (name: string) => void): void {
  open('rename', one.rename, [vm], {
    done: one.renamed,
    choices: [{ name: 'to', label: one.newName, value: vm.name }],
    steps: [{ name: vm.name, change: ({ to }) => post(vm, 'rename', { to }) }],
    command: (_, { to }) => ['vm', 'rename', vm.name, String(to), ...tenantFlag(vm.tenant)],
    then: (_, { to }) => then(String(to)),
  })
}

export function cloneVM(vm: VM): void {
  const tenant = vm.tenant && vm.tenant !== 'default' ? ['--tenant', vm.tenant] : []
  open('clone', one.clone, [vm], {
    done: one.cloned,
    choices: [
      { name: 'name', label: one.cloneName, value: `${vm.name}-copy` },
      { name: 'linked', label: one.linked, hint: one.linkedHint },
    ],
    steps: [{ name: vm.name, change: (chosen) => post(vm, 'clone', { name: chosen.name, clone: chosen.linked ? 'linked' : 'full' }) }],
    command: (_, chosen) => ['vm', 'clone', vm.name, String(chosen.name), ...(chosen.linked ? ['--linked'] : []), ...tenant],
  })
}
