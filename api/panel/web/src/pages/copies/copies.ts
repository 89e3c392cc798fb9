import { type Choice, type Chosen, act, toast } from '../../act/act.svelte'
import { flags as flagsOf, tenantFlag } from '../../act/flags'
import { shortKey } from '../../act/plan'
import { plain } from '../../act/wording'
import { type Objects, api, data, problemOf } from '../../api/client'
import { moment } from '../../format'
import type { Tone } from '../../parts/tone'
import t from '../../texts/en/copies'
import incidents from '../../texts/en/incidents'

export type Copy = Objects['DataCopy']
export type Copies = Objects['DataCopies']

const tones: Record<string, Tone> = {
  reachable: 'good',
  diverged: 'warn',
  discarded: 'warn',
  left_behind: 'warn',
  unreachable: 'warn',
  incomplete: 'busy',
}

export const nameOf = (copy: Pick<Copy, 'id'>): string => copy.id.split('/')[1] ?? ''

export function titleOf(copy: Pick<Copy, 'id'>): string {
  const [kind = ''] = copy.id.split('/')
  return `${t.kinds[kind] ?? kind} ${nameOf(copy)}`.trim()
}

export function hrefOf(copy: Copy): string | undefined {
  if (copy.kind === 'backup' || copy.kind === 'volume') return `/${copy.kind}s/${copy.tenant}/${nameOf(copy)}`
  return copy.kind === 'trash' ? '/trash' : undefined
}

/** divergenceOf says why the VM lacks writes of a copy. */
const divergenceOf = (copy: Copy): string => (copy.descent === 'discarded' || copy.descent === 'left_behind' ? copy.descent : 'diverged')

export const hintOf = (copy: Copy): string | undefined => (copy.diverged ? t.hints[divergenceOf(copy)] : undefined)

export function stateOf(copy: Copy): { text: string; tone: Tone } {
  const state = copy.diverged && copy.state === 'reachable' ? divergenceOf(copy) : copy.state
  return { text: t.states[state] ?? state, tone: tones[state] ?? 'bad' }
}

/** descentOf says how a copy relates to the VM's disks. */
export const descentOf = (copy: Copy): string | undefined => hintOf(copy) ?? t.hints[copy.descent ?? '']

export function timeOf(copy: Copy): string {
  return copy.current ? t.current : moment(copy.time)
}

export function placeOf(copy: Copy): string {
  const node = copy.zone ? `${copy.node} (${copy.zone})` : copy.node
  return [node, copy.location].filter(Boolean).join(', ')
}

/** reasonsOf explains each problem once, although it may affect many copies. */
export function reasonsOf(copies: Copy[]): string[] {
  const first = copies.filter((copy) => copy.reason && copies.find((other) => other.reason === copy.reason) === copy)
  return first.map((copy) => `${titleOf(copy)}: ${copy.reason}`)
}

/** isSource tells whether a recovery can take disks from a copy. */
export const isSource = (copy: Copy): boolean => ['standby', 'backup', 'region', 'volume', 'trash'].includes(copy.kind)

function poolChoices(pools: string[]): Choice[] {
  const options = [{ value: '', label: t.anyPool }, ...pools.map((value) => ({ value }))]
  return pools.length ? [{ name: 'pool', label: t.pool, value: '', options }] : []
}

export function recover(tenant: string, vm: string, copies: Copy[], from = '', allDisks = false, pools: string[] = []): void {
  const sources = copies.filter(isSource)
  const options = sources.map((copy) => ({ value: copy.id, label: `${titleOf(copy)}, ${timeOf(copy)}, ${stateOf(copy).text}` }))
  const flags = ({ from, pool, all_disks }: Chosen): string[] => flagsOf({ from, pool, 'all-disks': all_disks })
  act({
    title: t.recoverTitle(vm),
    about: allDisks ? t.replaceAbout : `${t.bringBack} ${t.recoverAbout}`,
    verb: t.recover,
    done: t.recoverDone,
    danger: true,
    choices: [
      { name: 'from', label: t.copy, value: from, options: [{ value: '', label: t.newest }, ...options] },
      ...poolChoices(pools),
      { name: 'all_disks', label: t.allDisks, hint: t.allDisksHint, value: allDisks },
    ],
    steps: [{ name: vm, change: (body) => ({ method: 'POST', path: `/v1/vms/${vm}/recover`, query: { tenant }, body }) }],
    command: (_, chosen) => ['vm', 'recover', vm, ...flags(chosen), ...tenantFlag(tenant)],
  })
}

/** recoverNewest is for pages that have not read the VM's copies. */
export async function recoverNewest(tenant: string, name: string, pools: string[] = []): Promise<void> {
  try {
    const copies = await data(api.GET('/v1/vms/{name}/copies', { params: { path: { name }, query: { tenant } } }))
    recover(tenant, name, copies.items ?? [], '', false, pools)
  } catch (cause) {
    toast(problemOf(cause).message, { bad: true })
  }
}

type NamedVM = Pick<Objects['LostVM'], 'tenant' | 'vm'>

/** recoverAll offers the given pools for the restored disks. */
export function recoverAll({ items, notes, hints }: Omit<Objects['LostVMs'], 'items'> & { items: NamedVM[] | null }, pools: string[] = []): void {
  act({
    title: t.recoverMany,
    about: [t.bringBack, t.recoverAbout, ...(hints ?? notes ?? []).map((note) => plain(note))].join(' '),
    verb: t.recover,
    done: t.recoverDone,
    danger: true,
    choices: poolChoices(pools),
    steps: (items ?? []).map(({ tenant, vm }) => ({
      name: shortKey(`${tenant}/${vm}`),
      change: ({ pool }) => ({ method: 'POST', path: `/v1/vms/${vm}/recover`, query: { tenant }, body: { pool: pool || undefined } }),
    })),
  })
}

export function forceStop(vms: NamedVM[], then?: () => void): void {
  act({
    title: incidents.stop(vms.length),
    about: incidents.stopAbout,
    verb: incidents.stopVerb,
    done: incidents.stopped,
    danger: true,
    steps: vms.map(({ tenant, vm }) => ({
      name: shortKey(`${tenant}/${vm}`),
      change: { method: 'POST', path: `/v1/vms/${vm}/stop`, query: { tenant }, body: { force: true } },
    })),
    then,
  })
}

export function confirmRestore(): void {
  act({
    title: t.confirmRestore,
    about: t.confirmRestoreAbout,
    verb: t.confirmRestore,
    done: t.confirmRestoreDone,
    danger: true,
    steps: [{ name: 'cluster', change: { method: 'POST', path: '/v1/cluster/confirm-restore' } }],
    command: () => ['cluster', 'confirm-restore'],
  })
}

export function adoptDisks(tenant: string, vm: string, keepRestored = false): void {
  const options = (chosen: Chosen) => flagsOf({ 'keep-restored': chosen.keep_restored, 'former-hosts-off': chosen.former_hosts_off })
  act({
    title: t.adoptDisksTitle(vm),
    verb: t.adopt,
    done: (chosen) => (chosen.keep_restored ? t.keepRestoredDone : t.adoptDone),
    danger: keepRestored,
    choices: [
      { name: 'keep_restored', label: t.keepRestored, hint: t.keepRestoredHint, value: keepRestored },
      { name: 'former_hosts_off', label: t.formerHostsOff, hint: t.formerHostsOffHint },
    ],
    steps: [{ name: vm, change: (body) => ({ method: 'POST', path: `/v1/vms/${vm}/adopt-disks`, query: { tenant }, body }) }],
    command: (_, chosen) => ['vm', 'adopt-disks', vm, ...options(chosen), ...tenantFlag(tenant)],
  })
}

/** mergeWrites merges or discards the writes to a disk that virsh has redirected to another file. */
export function mergeWrites(tenant: string, vm: string, disk: string): void {
  const path = `/v1/vms/${vm}/adopt-disks`
  const options = (chosen: Chosen) => flagsOf({ 'discard-writes': chosen.discard_writes })
  act({
    title: t.mergeTitle(vm, disk),
    verb: t.merge,
    done: t.mergeDone,
    danger: true,
    choices: [{ name: 'discard_writes', label: t.discardWrites, hint: t.discardWritesHint }],
    steps: [{ name: vm, change: (chosen) => ({ method: 'POST', path, query: { tenant }, body: { ...chosen, disk } }) }],
    command: (_, chosen) => ['vm', 'adopt-disks', vm, '--disk', disk, ...options(chosen), ...tenantFlag(tenant)],
  })
}

/** settleUnknown adopts or discards a volume that the cluster does not know. */
export function settleUnknown(copy: Copy, verb: 'adopt' | 'discard'): void {
  const id = nameOf(copy)
  const tenant = (chosen: Chosen) => String(chosen.tenant ?? '').trim() || 'default'
  act({
    title: t[`${verb}Title`](id),
    verb: t[verb],
    done: t[`${verb}Done`],
    danger: verb === 'discard',
    choices: [{ name: 'tenant', label: t.newTenant, hint: t.newTenantHint, value: '' }],
    steps: [{ name: id, change: (chosen) => ({ method: 'POST', path: `/v1/unknown-volumes/${id}/${verb}`, query: { tenant: tenant(chosen) }, body: {} }) }],
    command: (_, chosen) => ['volume', verb, id, ...tenantFlag(tenant(chosen))],
  })
}
