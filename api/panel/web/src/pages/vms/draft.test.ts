import { expect, it } from 'vitest'
import cases from './defaults.test.json'
import { type Setup, baseOf, defaultsPath, errorsOf, rebased, setupOf, warningsOf, withSetup } from './draft'

const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value))
const nothing: Setup = { source: 'none', image: '', iso: '', drivers: '', diskSize: '', pool: 'local', network: '', firewall: '', user: '', keys: '' }
const sizes = { cpus: 2, memory_bytes: 2 ** 31 }
const web = { ...baseOf('linux', sizes), name: 'web' }

it('creates a VM from a cloud image, and omits defaults', () => {
  expect(plain(withSetup(web, nothing))).toEqual({ name: 'web', cpus: 2, memory_bytes: 2 ** 31 })
  const setup: Setup = { ...nothing, source: 'image', image: 'debian', diskSize: '8 GiB', network: 'lan', firewall: 'web', user: 'ops', keys: 'a\n\n b ' }
  expect(plain(withSetup(web, setup))).toEqual({
    ...web,
    disks: [{ name: 'root', image: 'debian', size_bytes: 2 ** 33 }],
    nics: [{ network: 'lan', firewalls: ['web'] }],
    cloud_init: { users: [{ name: 'ops', ssh_keys: ['a', 'b'], sudo: true }] },
  })
  expect(withSetup(web, { ...nothing, diskSize: '10 GiB' }).disks).toMatchObject([{ size_bytes: 10 * 2 ** 30 }])
})

it('installs from a CD-ROM onto an empty disk that boots first', () => {
  const setup: Setup = { ...nothing, source: 'iso', image: 'debian', iso: 'win11', drivers: 'virtio', diskSize: '64 GiB', user: 'debian' }
  const vm = withSetup({ ...baseOf('windows', sizes), cloud_init: { user_data: 'hidden' } }, setup)
  expect(plain(vm)).toEqual({
    ...baseOf('windows', sizes),
    disks: [{ name: 'root', size_bytes: 2 ** 36, boot_order: 1 }],
    cdroms: [{ name: 'cd', image: 'win11', boot_order: 2 }, { name: 'cd2', image: 'virtio' }],
  })
  expect(withSetup(web, setup).cdroms).toHaveLength(1)
})

it('names what is missing', () => {
  const missing = (more: Partial<Setup>): string[] => Object.keys(errorsOf({ ...nothing, ...more }))
  expect(missing({})).toEqual([])
  expect(missing({ source: 'iso' })).toEqual(['iso', 'diskSize'])
  expect(missing({ source: 'image', diskSize: 'big', keys: 'ssh-ed25519 AAAA ada' })).toEqual(['image', 'diskSize', 'user'])
  expect(missing({ source: 'image', image: 'debian', user: 'ops', keys: 'ssh-ed25519 AAAA ada' })).toEqual([])
  expect(missing({ source: 'image', image: 'debian', keys: ' \n' })).toEqual([])
})

it('keeps user-data beside the account', () => {
  const user_data = '#!/bin/sh\n  echo hello \n'
  const vm = withSetup({ ...web, cloud_init: { user_data } }, { ...nothing, source: 'image', user: 'ada.l', keys: '# laptop\nssh-ed25519 AAAA ada\n' })
  expect(vm.cloud_init).toEqual({ users: [{ name: 'ada.l', ssh_keys: ['ssh-ed25519 AAAA ada'], sudo: true }], user_data })
})

it('warns about a VM that nobody could reach', () => {
  const warnings = (more: Partial<Setup>) => warningsOf(withSetup(web, { ...nothing, source: 'image', image: 'debian', user: 'debian', ...more }))
  expect(warnings({})).toHaveLength(2)
  expect(warnings({ network: 'default' })).toEqual([expect.stringContaining('SSH key')])
  expect(warnings({ network: 'default', keys: 'ssh-ed25519 AAAA' })).toEqual([])
  expect(warnings({ network: 'default', source: 'iso' })).toEqual([])
})

it('keeps typed values when the operating system changes the defaults', () => {
  expect(rebased({ cpus: '8', memory: '2 GiB' }, { cpus: '2', memory: '2 GiB' }, { cpus: '4', memory: '8 GiB' })).toEqual({ cpus: '8', memory: '8 GiB' })
})

// TestTheCLIAndThePanelCreateTheSameVM checks the other half: the server answers with these defaults, and the flags plan this VM.
it.each(cases)('sends the VM of vm create $flags', ({ os, picked, path, defaults, vm }) => {
  const { source = 'none', image = '', ...rest } = picked as Partial<Setup>
  expect(defaultsPath('default', os, source, image)).toBe(path)
  const setup = { ...setupOf(source, image, defaults), ...rest }
  expect(plain(withSetup({ ...baseOf(os, defaults), name: 'web' }, setup, defaults.user))).toEqual(vm)
})
