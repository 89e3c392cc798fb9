import { expect, test, vi } from 'vitest'
import { acting } from '../../act/act.svelte'
import type { Objects } from '../../api/client'
import { type Backup, backupsOf, restore, restoreNewest, takenNameOf, typeOf, verificationOf } from './backup'

vi.mock('../../route.svelte', () => ({ route: {} }))
vi.mock('../../api/client', () => ({
  Problem: Error,
  data: (answer: unknown) => answer,
  api: { GET: () => ({ vms: [{ vm: 'web', backup: 'monday', reason: 'backup tuesday is skipped' }] }) },
}))

const vm = { tenant: 'default', name: 'web', id: 'now' } as Objects['VM']
const backup = (more: Partial<Backup> = {}): Backup =>
  ({ tenant: 'default', name: 'monday', vm: 'web', vm_id: 'now', state: 'ready', time: '2026-01-05T00:00:00Z', ...more }) as Backup

test('a damaged backup is restored only with salvage', async () => {
  restore(backup({ damage: 'a bad block' }), 'web')
  expect(acting.act?.choices?.find((choice) => choice.name === 'salvage')?.value).toBe(true)
  await expect(acting.act?.check?.({ salvage: false })).rejects.toThrow()
  await expect(acting.act?.check?.({ salvage: true })).resolves.toBeUndefined()
  restore(backup(), 'web')
  await expect(acting.act?.check?.({ salvage: false })).resolves.toBeUndefined()
})

test('the server chooses the newest backup, and the dialog names the skipped one', async () => {
  await restoreNewest(vm, [backup({ name: 'monday-far', copy_of: 'monday' }), backup({ name: 'tuesday' }), backup()])
  expect(acting.act?.steps.map((step) => step.name)).toEqual(['monday'])
  expect(acting.act?.about).toContain('tuesday')
})

test('a copy is named after the current name of its VM', async () => {
  const old = backup({ vm: 'former' })
  await restoreNewest(vm, [old])
  expect(acting.act?.choices?.find((choice) => choice.name === 'name')?.value).toBe('web-restored')
  expect(takenNameOf(old, [vm])).toBe('web')
  expect(takenNameOf(old, [])).toBeUndefined()
})

test('safety backups and copies differ from plain ones', () => {
  expect(new Set([backup(), backup({ safety: true }), backup({ copy_of: 'other' })].map(typeOf)).size).toBe(3)
})

test('a damaged backup is not shown as verified', () => {
  const verified = backup({ verified_at: '2026-01-06T00:00:00Z' })
  expect(verificationOf({ ...verified, damage: 'a bad block' })).not.toContain(verificationOf(verified))
})

test('a VM has the backups of its earlier IDs, but not those of another VM with its name', () => {
  const own = [backup(), backup({ vm_id: 'earlier' })]
  expect(backupsOf(vm, ['earlier'], [...own, backup({ vm_id: 'other' }), backup({ tenant: 'acme' })])).toEqual(own)
})
