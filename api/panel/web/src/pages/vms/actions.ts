import { type Act, type Chosen, type Step, act } from '../../act/act.svelte'
import { tenantFlag } from '../../act/flags'
import { type Objects, Problem, api, data } from '../../api/client'
import { live } from '../../live/store.svelte'
import type { IconName } from '../../parts/icons'
import { route } from '../../route.svelte'
import areas from '../../texts/en/areas'
import backups from '../../texts/en/backups'
import images from '../../texts/en/images'
import summary from '../../texts/en/summary'
import trash from '../../texts/en/trash'
import t, { one, snapshots } from '../../texts/en/vms'
import { makeTemplate } from '../images/template'
import { defaultFirst } from '../storage/usable.svelte'
import { deleteQuery, purgeChoice, toggleProtection } from '../trash/trash'
import { cloneVM } from './clone.svelte'
import { type Guest, hrefOf, stateOf } from './guest'
import { supports } from './hypervisor'
import { vmName } from './name'
import { shutdownFlags, shutdownOf, stopChoices } from './shutdown'
import { takeSnapshot } from './snapshot'

type VM = Objects['VM']
type Named = Pick<VM, 'name' | 'tenant'>

function steps<T extends Named>(vms: T[], change: (vm: T) => Step['change']): Step[] {
  return vms.map((vm) => ({ name: vm.name, change: change(vm), undo: { kind: 'vm', name: vm.name, tenant: vm.tenant } }))
}

function command(verb: string, vms: Named[]): (step: Step, chosen: Chosen) => string[] {
  const tenant = vms[0]?.tenant
  return (_, chosen) => ['vm', verb, ...vms.filter((vm) => vm.tenant === tenant).map((vm) => vm.name), ...shutdownFlags(chosen), ...(chosen.purge ? ['--purge'] : []), ...(tenant && tenant !== 'default' ? ['--tenant', tenant] : [])]
}

function open(verb: string, title: string, vms: Named[], more: Pick<Act, 'done' | 'steps'> & Partial<Act>, then?: () => void): void {
  act({ title: t.many(title, vms.map((vm) => vm.name)), verb: title, command: command(verb, vms), then, ...more })
}

function post(vm: Named, verb: string, body: unknown = {}): Exclude<Step['change'], (chosen: Chosen) => unknown> {
  return { method: 'POST', path: `/v1/vms/${vm.name}/${verb}`, query: { tenant: vm.tenant ?? 'default' }, body }
}

export function startVMs(vms: VM[], then?: () => void): void {
  open('start', t.start, vms, { done: t.started, steps: steps(vms, (vm) => post(vm, 'start')) }, then)
}

export function stopVMs(vms: VM[], then?: () => void): void {
  open('stop', t.stop, vms, { done: t.stopped, choices: stopChoices, steps: steps(vms, (vm) => (chosen) => post(vm, 'stop', shutdownOf(chosen))) }, then)
}

export function restartVMs(vms: Named[], then?: () => void): void {
  open('restart', t.restart, vms, { done: t.restarted, choices: stopChoices, steps: steps(vms, (vm) => (chosen) => post(vm, 'restart', shutdownOf(chosen))) }, then)
}

export function pauseVMs(vms: VM[]): void {
  open('pause', t.pause, vms, { about: t.pauseAbout, done: t.paused, steps: vms.map((vm) => ({ name: vm.name, change: post(vm, 'pause') })) })
}

export function resumeVMs(vms: VM[]): void {
  open('resume', t.resume, vms, { done: t.resumed, steps: vms.map((vm) => ({ name: vm.name, change: post(vm, 'resume') })) })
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

export function moveVMs(vms: VM[], then?: () => void): void {
  const ownerOf = (vm: VM): string | undefined => live.list('instance').get(vm.id ?? '')?.owner
  const hosts = live.list('node').items.filter((node) => !node.witness)
  const nodes = hosts.map((node) => node.name).filter((node) => vms.some((vm) => ownerOf(vm) !== node)).sort()
  const throttle = { name: 'auto_converge', label: one.throttle, hint: one.throttleHint, value: true }
  const argsOf = (vm: VM, chosen: Chosen) => ({
    node: chosen.node || undefined,
    copy_storage: !!chosen.copy_storage,
    auto_converge: !!chosen.auto_converge && supports(vm, 'migration_tuning'),
  })
  const check = async ({ node }: Chosen): Promise<void> => {
    const there = vms.filter((vm) => ownerOf(vm) === node).map((vm) => vm.name)
    if (there.length) throw new Problem({ code: 'invalid', message: summary.alreadyThere(String(node), there.join(', ')) })
  }
  open('migrate', one.migrate, vms, {
    then,
    check,
    about: one.migrateAbout,
    done: one.migrated,
    choices: [
      { name: 'node', label: one.to, value: '', options: [{ value: '', label: one.anywhere }, ...nodes.map((node) => ({ value: node, label: node }))] },
      { name: 'copy_storage', label: one.copyStorage, hint: one.copyStorageHint, value: true },
      ...(vms.some((vm) => supports(vm, 'migration_tuning')) ? [throttle] : []),
    ],
    steps: vms.map((vm) => ({ name: vm.name, change: (chosen) => post(vm, 'migrate', argsOf(vm, chosen)) })),
    command: ({ name }, chosen) => [
      'vm', 'migrate', name,
      ...(chosen.node ? ['--to', String(chosen.node)] : []),
      ...(chosen.copy_storage ? ['--copy-storage'] : []),
      ...(chosen.auto_converge ? ['--auto-converge'] : []),
      ...tenantFlag(vms[0]?.tenant),
    ],
  })
}

export function labelVMs(vms: VM[], then?: () => void): void {
  const { title, about, done, ...words } = summary.label
  const labelsOf = ({ key, value }: Chosen) => (key ? { [String(key).trim()]: String(value).trim() || null } : {})
  open('label', title, vms, {
    title: t.many(words.on, vms.map((vm) => vm.name)),
    about,
    done,
    then,
    choices: [
      { name: 'key', label: words.key, value: '' },
      { name: 'value', label: words.value, hint: words.valueHint, value: '' },
    ],
    steps: steps(vms, ({ name, tenant = 'default' }) => (chosen) => ({
      method: 'PATCH',
      path: `/v1/vms/${name}`,
      query: { tenant },
      body: { labels: labelsOf(chosen) },
    })),
    command: ({ name }, { key, value }) => ['vm', 'label', name, `${key}=${value}`, ...tenantFlag(vms[0]?.tenant)],
  })
}

/** backUpVMs leads to the setup if there is no store. If the stores cannot be read, the user types the name of one. */
export async function backUpVMs(vms: Named[], then?: () => void): Promise<void> {
  const usable = await data(api.GET('/v1/usable-storage', { params: { query: { tenant: vms[0]?.tenant } } })).catch(() => undefined)
  const options = usable && defaultFirst(usable.backup_stores ?? []).map((value) => ({ value }))
  if (options?.length === 0) return route.go('/setup/backups')
  open('backup', backups.backUp, vms, {
    title: t.many(summary.backUp, vms.map((vm) => vm.name)),
    done: summary.backedUp,
    then,
    choices: [{ name: 'store', label: backups.store, value: options?.[0]?.value ?? '', options }],
    steps: vms.map((vm) => ({ name: vm.name, change: ({ store }) => post(vm, 'backup', { store }) })),
    command: ({ name }, { store }) => ['backup', 'create', name, '--store', String(store), ...tenantFlag(vms[0]?.tenant)],
  })
}

/** renameVM calls then with the new name. */
function renameVM(vm: VM, then: (name: string) => void): void {
  open('rename', one.rename, [vm], {
    done: one.renamed,
    choices: [{ name: 'to', label: one.newName, value: vm.name }],
    steps: [{ name: vm.name, change: ({ to }) => post(vm, 'rename', { to: vmName(to) }) }],
    command: (_, { to }) => ['vm', 'rename', vm.name, vmName(to), ...tenantFlag(vm.tenant)],
    then: (_, { to }) => then(vmName(to)),
  })
}

/** cloneVMs clones the one VM that it is given. */
export function cloneVMs([vm]: VM[]): void {
  if (vm) void cloneVM(vm)
}

/** Action is something to do with one VM. */
export interface Action {
  title: string
  icon: IconName
  verb: string // the permission that it needs
  reason?: string // why the VM's state rules it out
  run: () => void
}

/** powerActions returns the power changes that fit a VM's state, the likeliest first. */
export function powerActions({ vm, instance }: Guest): [Action, ...Action[]] {
  if (vm.power === 'off') return [{ title: t.start, icon: 'play', verb: 'start', run: () => startVMs([vm]) }]
  const stop: Action = { title: t.stop, icon: 'stop', verb: 'stop', run: () => stopVMs([vm]) }
  if (instance?.pause || instance?.sleeping) return [{ title: t.resume, icon: 'play', verb: 'start', run: () => resumeVMs([vm]) }, stop]
  const restart: Action = { title: t.restart, icon: 'restart', verb: 'restart', run: () => restartVMs([vm]) }
  if (instance?.state !== 'running') return [stop, restart]
  return [stop, restart, { title: t.pause, icon: 'pause', verb: 'stop', run: () => pauseVMs([vm]) }]
}

/** mainActions have a button of their own on the VM's page. */
export function mainActions(guest: Guest): Action[] {
  const reason = ['running', 'stopped'].includes(stateOf(guest)) ? undefined : one.migrateOff
  return [...powerActions(guest), { title: one.migrate, icon: 'move', verb: 'migrate', reason, run: () => moveVMs([guest.vm]) }]
}

/** moreActions are in a menu. On the VM's own page, a rename or a deletion also leaves the page. */
export function moreActions({ vm }: Guest, onPage: boolean): Action[] {
  const leave = (to: string): void => void (onPage && route.go(to))
  const noDisk = vm.disks?.length ? undefined : one.noDisks
  return [
    { title: one.clone, icon: 'copy', verb: 'read', run: () => cloneVMs([vm]) },
    { title: images.makeTemplate, icon: 'disc', verb: 'submit', reason: noDisk, run: () => void makeTemplate([vm]) },
    { title: one.rebuild, icon: 'restart', verb: 'revert', reason: noDisk, run: () => void import('./rebuild').then(({ rebuildVM }) => rebuildVM(vm)) },
    { title: areas.imports.export, icon: 'download', verb: 'read', run: () => route.go(`/export?tenant=${vm.tenant}&vm=${vm.name}`) },
    { title: summary.label.title, icon: 'label', verb: 'update', run: () => labelVMs([vm]) },
    { title: one.rename, icon: 'edit', verb: 'update', run: () => renameVM(vm, (name) => leave(hrefOf({ ...vm, name }))) },
    { title: vm.protected ? trash.unprotect : trash.protect, icon: 'secret', verb: 'update', run: () => toggleProtection('vm', vm) },
    { title: t.delete, icon: 'delete', verb: 'delete', run: () => deleteVMs([vm], () => leave('/vms')) },
  ]
}

/** rowActions are all that the list offers for a VM. */
export function rowActions(guest: Guest): Action[] {
  const visit = (tab: string) => () => route.go(`${hrefOf(guest.vm)}/${tab}`)
  return [
    { title: one.tabs.console, icon: 'console', verb: 'console', run: visit('console') },
    ...mainActions(guest),
    { title: snapshots.take, icon: 'snapshot', verb: 'snapshot', run: () => takeSnapshot(guest.vm) },
    { title: backups.backUp, icon: 'history', verb: 'backup', run: () => void backUpVMs([guest.vm]) },
    { title: one.edit, icon: 'edit', verb: 'update', run: visit('edit') },
    ...moreActions(guest, false),
  ]
}
