import { expect, it } from 'vitest'
import type { Objects } from '../../api/client'
import type { Draft } from '../../parts/form'
import * as settings from './settings'

const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value))
const inputs = [...settings.general, ...settings.cloudInit, ...settings.sectionsOf([]).flatMap((section) => section.inputs)]
const vm = {
  name: 'web', tenant: 'shop', cpus: 2, memory_bytes: 2 ** 30 + 4096, ha: 'none', future: { field: 1 },
  description: ' padded\n', labels: { owner: 'Ada, Lovelace' }, restart: { delay_ns: 1.5e9 }, placement: { strategy: 'pack', node: 'node1' },
  disks: [{ name: 'root', volume: 'v', boot_order: 3 }], cdroms: [{ name: 'cd', boot_order: 7 }], nics: [{ network: 'lan' }],
  cloud_init: { users: [{ name: 'ada', password_hash: '$6$x' }], commands: [['echo', 'a b']] },
}

function edit(changes: Draft, before: Objects['VM'] = vm): unknown {
  const draft = { ...settings.startOf(inputs, before), ...changes }
  const edited = settings.withoutHidden(settings.edited(inputs, draft, before).object, draft)
  const listed = settings.withItems(edited, settings.itemsOf(settings.user, before.cloud_init?.users), [])
  return plain(settings.pinned(settings.withBootOrder(listed, settings.bootOrderOf(before))))
}

it('changes what was touched, and nothing else', () => {
  expect(edit({})).toEqual(vm)
  expect(edit({ cpus: '4', tpm: true })).toEqual({ ...vm, cpus: 4, tpm: true })
  expect(edit({ 'placement.node': '' })).toEqual({ ...vm, placement: { strategy: 'pack' } })
  expect(edit({ labels: 'role=web, db\nx' })).toEqual({ ...vm, labels: { role: 'web, db', x: '' } })
  expect(edit({ 'snapshots.every_ns': '6h', 'snapshots.keep_last': '4' })).toEqual({ ...vm, snapshots: { every_ns: 21_600e9, keep_last: 4 } })
})

it('keeps user-data verbatim, and reads both forms of commands', () => {
  const user_data = '#!/bin/sh\n  echo hello \n'
  const commands = [['echo', 'a b'], ['sh', '-c', '[ -e /x ] || touch /x']]
  expect(edit({ 'cloud_init.user_data': user_data, 'cloud_init.commands': '["echo","a b"]\n[ -e /x ] || touch /x' })).toEqual({
    ...vm,
    cloud_init: { ...vm.cloud_init, user_data, commands },
  })
  const draft = { ...settings.startOf(inputs, vm), 'cloud_init.commands': '["echo' }
  expect(Object.keys(settings.edited(inputs, draft, vm).errors)).toEqual(['cloud_init.commands'])
})

it('keeps the password hash of a user whose keys change', () => {
  const users = settings.itemsOf(settings.user, vm.cloud_init.users)
  users[0]!.draft.ssh_keys = 'ssh-ed25519 AAAA'
  expect(settings.withItems(vm, users, []).cloud_init?.users).toEqual([{ name: 'ada', password_hash: '$6$x', ssh_keys: ['ssh-ed25519 AAAA'] }])
  expect(settings.withItems(vm, [], []).cloud_init?.users).toBeUndefined()
})

it('states the current hardware of a VM that becomes a Windows VM', () => {
  const hardware = { os: 'windows', video: 'virtio', disks: [{ ...vm.disks[0], bus: 'virtio' }], nics: [{ network: 'lan', model: 'virtio' }] }
  expect(edit({ os: 'windows' })).toEqual({ ...vm, ...hardware, firmware: 'bios', secure_boot: 'off' })
  expect(edit({ os: 'windows' }, { ...vm, firmware: 'uefi' })).toEqual({ ...vm, ...hardware, firmware: 'uefi', secure_boot: 'off' })
})

it('turns Secure Boot off with UEFI', () => {
  expect(edit({ firmware: 'bios' }, { ...vm, firmware: 'uefi', secure_boot: 'on' })).toEqual({ ...vm, firmware: 'bios', secure_boot: 'off' })
})

it('numbers the boot devices', () => {
  expect(settings.bootOrderOf(vm)).toEqual(['disks.0', 'cdroms.0'])
  const { disks, cdroms, nics } = settings.withBootOrder(vm, ['nics.0', 'disks.0'])
  expect([disks, cdroms, nics].map((list) => list?.[0]?.boot_order)).toEqual([2, undefined, 1])
})
