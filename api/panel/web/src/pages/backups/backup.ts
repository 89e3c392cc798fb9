import { type Chosen, act } from '../../act/act.svelte'
import { tenantFlag } from '../../act/flags'
import type { Objects } from '../../api/client'
import { duration } from '../../format'
import type { Tone } from '../../parts/tone'
import { route } from '../../route.svelte'
import t from '../../texts/en/backups'

export type Backup = Objects['Backup']
export type Policy = Objects['BackupPolicy']

const tones: Record<string, Tone> = {
  ready: 'good', protected: 'good', creating: 'busy', deleting: 'busy', opening: 'busy',
  'at risk': 'warn', unprotected: 'warn', overdue: 'bad', failed: 'bad', damaged: 'bad', error: 'bad',
}

/** look is how the state of a backup or store, or the protection of a VM, is shown. */
export const look = (state: string): { tone: Tone; text: string } => ({ tone: tones[state] ?? 'idle', text: t.states[state] ?? state })

export const stateOf = (backup: Backup): string => (backup.state === 'ready' && backup.damage ? 'damaged' : backup.state)
export const keyOf = (object: { tenant?: string; name: string }): string => `${object.tenant}/${object.name}`
export const span = (ns: number | undefined): string => (ns ? duration(Math.max(1, ns / 1e9)) : '')
export const testOf = (test: Objects['RestoreTest'] | undefined): string => (!test ? '' : test.passed ? span(test.duration_ns) : look('failed').text)
export const newestFirst = (all: Backup[]): Backup[] => [...all].sort((a, b) => Date.parse(b.time) - Date.parse(a.time))

export function scheduleOf(policy: Policy): string {
  return policy.disabled ? t.disabled : [policy.cron ?? t.every(span(policy.every_ns)), policy.window, policy.time_zone].filter(Boolean).join(', ')
}

export function selectionOf(policy: Policy): string {
  return policy.all_vms ? t.allVMs : Object.entries(policy.vms ?? {}).map(([key, value]) => `${key}=${value}`).join(', ')
}

export function retentionOf(policy: Policy): string {
  const rules = ['last', 'hourly', 'daily', 'weekly', 'monthly', 'yearly'] as const
  return rules.filter((rule) => policy[`keep_${rule}`]).map((rule) => `${policy[`keep_${rule}`]} ${t.rules[rule]}`).join(', ') || t.keepAll
}

export function backUp(vm: Objects['VM'], stores: string[]): void {
  const query = { tenant: vm.tenant ?? 'default' }
  const options = stores.length ? stores.map((value) => ({ value, label: value })) : undefined // users of a tenant cannot list stores
  act({
    title: `${t.backUp}: ${vm.name}`,
    verb: t.backUp,
    done: t.backedUp(vm.name),
    choices: [{ name: 'store', label: t.store, value: stores[0] ?? '', options }],
    steps: [{ name: vm.name, change: ({ store }) => ({ method: 'POST', path: `/v1/vms/${vm.name}/backup`, query, body: { store } }) }],
    command: (_, { store }) => ['backup', 'create', vm.name, '--store', String(store), ...tenantFlag(vm.tenant)],
  })
}

/** restore never replaces a VM: that needs a safety backup first, which the command line takes. */
export function restore(backup: Backup, nameTaken: boolean): void {
  const query = { tenant: backup.tenant ?? 'default' }
  const body = ({ name, disk, start, no_network }: Chosen) => (disk ? { name, disk } : { name, start: !!start, no_network: !!no_network })
  const disks = (backup.disks ?? []).map(({ name }) => ({ value: name, label: t.onlyDisk(name) }))
  act({
    title: `${t.restore}: ${backup.name}`,
    about: t.restoreAbout,
    verb: t.restore,
    done: t.restoring,
    choices: [
      { name: 'disk', label: t.what, value: '', options: [{ value: '', label: t.wholeVM }, ...disks] },
      { name: 'name', label: t.newName, value: nameTaken ? `${backup.vm}-restored` : backup.vm },
      { name: 'start', label: t.start },
      { name: 'no_network', label: t.noNetwork },
    ],
    steps: [{ name: backup.name, change: (chosen) => ({ method: 'POST', path: `/v1/backups/${backup.name}/restore`, query, body: body(chosen) }) }],
    command: (_, { name, disk, start, no_network }) => [
      'backup', 'restore', backup.name, '--name', String(name),
      ...(disk ? ['--disk', String(disk)] : [...(start ? ['--start'] : []), ...(no_network ? ['--no-network'] : [])]),
      ...tenantFlag(backup.tenant),
    ],
    then: (_, { name, disk }) => route.go(`/${disk ? 'volumes' : 'vms'}/${query.tenant}/${name}`),
  })
}

export function perform(verb: 'verify' | 'test' | 'delete', { name, tenant = 'default' }: Backup): void {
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

export function maintain(verb: 'scrub' | 'gc', name: string): void {
  act({
    title: `${t.verbs[verb]}: ${name}`,
    verb: t.verbs[verb],
    done: `${name}: ${t.done[verb]}`,
    steps: [{ name, change: { method: 'POST', path: `/v1/backup_stores/${name}/maintain`, body: { [verb]: true } } }],
    command: () => ['backup-store', verb, name],
  })
}
