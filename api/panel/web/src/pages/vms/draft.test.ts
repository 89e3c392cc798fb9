import { expect, it } from 'vitest'
import { draftOf, emptyDisk, lacksUser, newDraft, vmOf } from './draft'

const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value))

it('makes a VM of what the form says, and leaves out what is so anyway', () => {
  expect(plain(vmOf({ ...newDraft(), name: 'web' }))).toEqual({ name: 'web', cpus: 2, memory_bytes: 2 ** 31 })
  expect(plain(vmOf({ ...newDraft(), name: 'web', image: 'debian', diskSize: '8 GiB', network: 'lan', firewall: 'web', user: 'ops', keys: 'a\n\n b ', labels: 'role=web\nx', on: false }))).toEqual({
    name: 'web',
    cpus: 2,
    memory_bytes: 2 ** 31,
    power: 'off',
    labels: { role: 'web', x: '' },
    disks: [{ name: 'root', image: 'debian', size_bytes: 2 ** 33 }],
    nics: [{ network: 'lan', firewalls: ['web'] }],
    cloud_init: { users: [{ name: 'ops', ssh_keys: ['a', 'b'], sudo: true }] },
  })
  expect(vmOf({ ...newDraft(), image: emptyDisk }).disks).toMatchObject([{ size_bytes: 10 * 2 ** 30 }])
})

it('changes what was touched, and nothing else', () => {
  const vm = { name: 'web', tenant: 'shop', modified: 7, cpus: 2, memory_bytes: 2 ** 30 + 4096, tpm: true, disks: [{ name: 'root', volume: 'v' }], placement: { strategy: 'pack', node: 'node1' } }
  expect(plain(vmOf({ ...draftOf(vm), cpus: 4 }, vm))).toEqual({ ...vm, cpus: 4 })
  expect(plain(vmOf({ ...draftOf(vm), node: '' }, vm))).toEqual({ ...vm, placement: { strategy: 'pack' } })
  const spelt = { ...vm, power: 'on', ha: 'none', firmware: 'bios' }
  expect(plain(vmOf(draftOf(spelt), spelt))).toEqual(spelt)
  expect(plain(vmOf({ ...draftOf({ ...spelt, ha: 'restart' }), ha: 'none', firmware: 'uefi' }, { ...spelt, ha: 'restart' }))).toEqual({ ...vm, power: 'on', firmware: 'uefi' })
})

it('says that keys need an account', () => {
  expect(lacksUser({ user: '', keys: 'ssh-ed25519 AAAA ada' })).toBe(true)
  expect(lacksUser({ user: 'ops', keys: 'ssh-ed25519 AAAA ada' })).toBe(false)
  expect(lacksUser({ user: '', keys: ' \n' })).toBe(false)
})

it('passes user-data on unchanged, beside the account', () => {
  const userData = '#!/bin/sh\n  echo hello \n'
  const draft = { ...newDraft(), name: 'web', user: 'ada.l', keys: '# laptop\nssh-ed25519 AAAA ada\n', userData }
  const users = [{ name: 'ada.l', ssh_keys: ['ssh-ed25519 AAAA ada'], sudo: true }]
  expect(vmOf(draft).cloud_init).toEqual({ users, user_data: userData })
})
