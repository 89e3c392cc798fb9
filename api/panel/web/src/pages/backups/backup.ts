import { type Chosen, act, toast } from '../../act/act.svelte'
import { flags, tenantFlag } from '../../act/flags'
import { type Objects, Problem, api, data, problemOf, send } from '../../api/client'
import { inRegion } from '../../api/region'
import { cronText } from '../../form/schedule'
import { duration, moment } from '../../format'
import type { Tone } from '../../parts/tone'
import { route } from '../../route.svelte'
import t from '../../texts/en/backups'
import inputs from '../../texts/en/inputs'
import { one as vmTexts } from '../../texts/en/vms'
import { finishHold } from './hold'

export type Backup = Objects['Backup']
export type Policy = Objects['BackupPolicy']

const tones: Record<string, Tone> = {
  ready: 'good', protected: 'good', creating: 'busy', deleting: 'busy', opening: 'busy', restoring: 'busy',
  'at risk': 'warn', unprotected: 'warn', overdue: 'bad', failed: 'bad', damaged: 'bad', error: 'bad',
}

/** look is how the state of a backup or store, or the protection of a VM, is shown. */
export const look = (state: string): { tone: Tone; text: string } => ({ tone: tones[state] ?? 'idle', text: t.states[state] ?? state })

export const stateOf = (backup: Backup): string => (backup.state === 'ready' && backup.damage ? 'damaged' : backup.state)
export const keyOf = (object: { tenant?: string; name: string }): string => `${object.tenant}/${object.name}`
export const span = (ns: number | undefined): string => (ns ? duration(Math.max(1, ns / 1e9)) : '')

/** testOf reads the detail as RestoreTest.BootUnconfirmed does. */
export function testOf(test: Objects['RestoreTest'] | undefined): string {
  if (!test) return ''
  if (!test.passed) return look('failed').text
  return test.detail?.startsWith('restored and started') ? t.bootUnconfirmed : span(test.duration_ns)
}

export const newestFirst = (all: Backup[]): Backup[] => [...all].sort((a, b) => Date.parse(b.time) - Date.parse(a.time))

/** verificationOf does not show the time for a damaged backup, because a verification that fails sets it too. */
export const verificationOf = (backup: Backup): string => (backup.damage ? t.unverified : moment(backup.verified_at))

export function typeOf(backup: Backup): string {
  if (backup.safety) return t.types.safety
  if (backup.diverged) return t.types.diverged
  if (backup.copy_of) return t.types.copy
  if (backup.plan) return t.types.point
  return backup.policy ? t.types.scheduled : t.types.manual
}

/** backupsOf lists the backups of a VM, also those under its earlier IDs, newest first. */
export function backupsOf(vm: Objects['VM'], ids: string[], all: Backup[]): Backup[] {
  return newestFirst(all.filter((b) => b.tenant === vm.tenant && (b.vm_id === vm.id || ids.includes(b.vm_id))))
}

export function scheduleOf(policy: Policy): string {
  const times = policy.cron ? cronText(policy.cron) : t.every(span(policy.every_ns))
  return policy.disabled ? t.disabled : [times, policy.window, policy.time_zone].filter(Boolean).join(', ')
}

export function selectionOf(policy: Policy): string {
  if (policy.vm_ids) return policy.vm_names?.join(', ') ?? inputs.vms.deleted
  return policy.all_vms ? t.allVMs : Object.entries(policy.vms ?? {}).map(([key, value]) => `${key}=${value}`).join(', ')
}

export function retentionOf(policy: Policy): string {
  const rules = ['last', 'hourly', 'daily', 'weekly', 'monthly', 'yearly'] as const
  return rules.filter((rule) => policy[`keep_${rule}`]).map((rule) => `${policy[`keep_${rule}`]} ${t.rules[rule]}`).join(', ') || t.keepAll
}

/** takenNameOf is the current name of a backup's VM, or else its former name if another VM has that now. */
export function takenNameOf(backup: Backup, vms: Objects['VM'][]): string | undefined {
  const ofTenant = vms.filter((vm) => vm.tenant === backup.tenant)
  return (ofTenant.find((vm) => vm.id === backup.vm_id) ?? ofTenant.find((vm) => vm.name === backup.vm))?.name
}

/** restore never replaces a VM: that needs a safety backup first, which RestoreFlow takes. */
export function restore(backup: Backup, takenName: string | undefined, notes: string[] = []): void {
  const query = { tenant: backup.tenant ?? 'default' }
  const body = ({ name, disk, start, no_network, new_addresses, salvage, repeat }: Chosen) => ({
    ...(disk ? { name, disk } : { name, start: !!start, no_network: !!no_network, skip_first_boot: repeat ? false : undefined }),
    ...(new_addresses ? { new_addresses } : {}),
    ...(salvage ? { salvage } : {}),
  })
  const disks = (backup.disks ?? []).map(({ name }) => ({ value: name, label: t.onlyDisk(name) }))
  act({
    title: `${t.restore}: ${backup.name}`,
    about: [...notes, backup.damage && t.damagedAbout, backup.safety && t.safetyAbout, t.restoreAbout].filter(Boolean).join(' '),
    verb: t.restore,
    done: t.restoring,
    choices: [
      { name: 'disk', label: t.what, value: '', options: [{ value: '', label: t.wholeVM }, ...disks] },
      { name: 'name', label: t.newName, value: takenName ? `${takenName}-restored` : backup.vm },
      { name: 'start', label: t.start },
      { name: 'no_network', label: t.noNetwork },
      { name: 'new_addresses', label: t.newAddresses },
      { name: 'repeat', label: vmTexts.repeatFirstBoot, hint: vmTexts.repeatFirstBootHint },
      { name: 'salvage', label: t.salvage, hint: t.salvageHint, value: !!backup.damage },
    ],
    check: async ({ salvage }) => {
      if (backup.damage && !salvage) throw new Problem({ code: 'invalid', message: t.needsSalvage })
    },
    steps: [{ name: backup.name, change: (chosen) => ({ method: 'POST', path: `/v1/backups/${backup.name}/restore`, query, body: body(chosen) }) }],
    command: (_, { name, disk, start, no_network, new_addresses, salvage, repeat }) => [
      'backup', 'restore', backup.name, '--name', String(name),
      ...(disk ? ['--disk', String(disk)] : flags({ start, 'no-network': no_network, 'skip-first-boot=false': repeat })),
      ...flags({ 'new-addresses': new_addresses, salvage }),
      ...tenantFlag(backup.tenant),
    ],
    then: (_, { name, disk }) => route.go(`/${disk ? 'volumes' : 'vms'}/${query.tenant}/${name}`),
  })
}

type Selection = { tenant: string; vm?: string; label?: string[]; lost?: boolean; missing?: boolean }

const sentence = (text: string): string => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`

/** newest asks the server which backups to restore, and which it has skipped. It returns no VMs, and says why, if there are none. */
async function newest(query: Selection): Promise<{ vms: Objects['NewestBackup'][]; notes: string[] }> {
  try {
    const answer = await data(api.GET('/v1/backup_newest', { params: { query } }))
    const vms = answer.vms ?? []
    const notes = [...(answer.notes ?? []), ...vms.flatMap((one) => one.reason ?? [])].map(sentence)
    if (vms.some((one) => one.backup)) return { vms, notes }
    toast([t.nothingToRestore, ...notes].join(' '), { bad: true })
  } catch (cause) {
    toast(problemOf(cause).message, { bad: true })
  }
  return { vms: [], notes: [] }
}

export async function restoreNewest({ name, tenant = 'default' }: Objects['VM'], backups: Backup[]): Promise<void> {
  const { vms, notes } = await newest({ tenant, vm: name })
  const backup = backups.find((b) => b.tenant === tenant && b.name === vms[0]?.backup)
  if (backup) restore(backup, name, notes)
}

/** restoreMany restores deleted VMs, or replaces those whose disks are lost, of which no safety backup can be taken. */
export async function restoreMany(tenant: string, label: string, lost: boolean): Promise<void> {
  const { vms, notes } = await newest({ tenant, label: label ? [label] : undefined, lost, missing: !lost })
  if (!vms.length) return
  const without = vms.filter((one) => !one.backup).map((one) => one.vm).join(', ')
  act({
    title: lost ? t.restoreLost : t.restoreMissing,
    about: [t.restoreManyAbout, without && t.withoutBackup(without), ...notes].filter(Boolean).join(' '),
    verb: t.restore,
    done: t.restoring,
    danger: lost,
    choices: [{ name: 'start', label: t.start }],
    steps: vms.filter((one) => one.backup).map(({ vm, backup }) => ({
      name: vm,
      change: ({ start }) => ({ method: 'POST', path: `/v1/backups/${backup}/restore`, query: { tenant }, body: { name: vm, replace: lost, start: !!start } }),
    })),
    command: ({ name }, { start }) => ['backup', 'restore', '--vm', name, ...(lost ? ['--replace'] : []), ...(start ? ['--start'] : []), ...tenantFlag(tenant)],
  })
}

export function holdCopies({ name, tenant = 'default' }: Objects['VM'], release: boolean): void {
  const { verb, done, about } = release ? t.endHold : t.hold
  const finish = async (first: Objects['HeldCopies']): Promise<void> => {
    const failed = await finishHold(first, async (region) => {
      const body = { vm: name, vm_id: region ? first.vm_id : undefined, release }
      return (await send<typeof first>({ method: 'POST', path: inRegion('/v1/backup_hold', region), query: { tenant }, body })).answer
    })
    for (const region of failed) toast(t.holdIncomplete(name, done, region), { bad: true })
  }
  act({
    title: `${verb}: ${name}`,
    about,
    verb,
    done: `${name}: ${done}`,
    danger: release,
    steps: [{ name, change: () => ({ method: 'POST', path: '/v1/backup_hold', query: { tenant }, body: { vm: name, release } }) }],
    command: () => ['backup', ...(release ? ['release', '--vm'] : ['hold']), name, ...tenantFlag(tenant)],
    then: ([answer]) => void finish(answer as Objects['HeldCopies']),
  })
}

export function keep({ name, tenant = 'default' }: Backup): void {
  act({
    title: `${t.keep}: ${name}`,
    about: t.keptAbout,
    verb: t.keep,
    done: t.kept,
    choices: [{ name: 'note', label: t.note, value: '' }],
    steps: [{ name, change: ({ note }) => ({ method: 'POST', path: `/v1/backups/${name}/keep`, query: { tenant }, body: { note } }) }],
    command: (_, { note }) => ['backup', 'keep', name, ...(note ? ['--note', String(note)] : []), ...tenantFlag(tenant)],
  })
}

export function copy({ name, store: from, tenant = 'default' }: Backup, stores: string[]): void {
  const others = stores.filter((store) => store !== from).map((value) => ({ value, label: value }))
  act({
    title: `${t.copy}: ${name}`,
    verb: t.copy,
    done: `${name}: ${t.copied}`,
    choices: [{ name: 'store', label: t.copyTo, value: others[0]?.value ?? '', options: others.length ? others : undefined }],
    steps: [{ name, change: ({ store }) => ({ method: 'POST', path: `/v1/backups/${name}/copy`, query: { tenant }, body: { store } }) }],
    command: (_, { store }) => ['backup', 'copy', name, '--to', String(store), ...tenantFlag(tenant)],
  })
}

export function exclusionsOf(status: Objects['VMBackupStatus']): string {
  return [...(status.excluded_from ?? []).map(t.excludedFrom), ...(status.excluded_disks ?? []).map(t.excludedDisk)].join(', ')
}

export function perform(verb: 'verify' | 'test' | 'release' | 'delete', { name, tenant = 'default' }: Backup): void {
  const [path, query, deletes] = [`/v1/backups/${name}`, { tenant }, verb === 'delete']
  act({
    title: `${t.verbs[verb]}: ${name}`,
    verb: t.verbs[verb],
    done: `${name}: ${t.done[verb]}`,
    danger: deletes,
    steps: [{ name, change: deletes ? { method: 'DELETE', path, query } : { method: 'POST', path: `${path}/${verb}`, query } }],
    command: () => ['backup', verb, name, ...tenantFlag(tenant)],
  })
}

export function maintain(verb: 'scrub' | 'gc' | 'cluster_backup', name: string): void {
  act({
    title: `${t.verbs[verb]}: ${name}`,
    verb: t.verbs[verb],
    done: `${name}: ${t.done[verb]}`,
    steps: [{ name, change: { method: 'POST', path: `/v1/backup_stores/${name}/maintain`, body: { [verb]: true } } }],
    command: () => ['backup-store', verb === 'cluster_backup' ? 'backup-cluster' : verb, name],
  })
}

/** takesBackups is false for a store that is reserved for the standbys on its node. */
export function takesBackups(store: Objects['BackupStore']): boolean {
  return store.labels?.['debvisor/standby'] !== 'true' || !store.node
}
