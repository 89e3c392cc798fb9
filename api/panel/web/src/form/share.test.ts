import { expect, it } from 'vitest'
import { type Protocol, joinShare, splitShare } from './share'

it.each<[Protocol, string, string]>([
  ['nfs', 'nas:/a/b', 'nas:/a/b'],
  ['nfs', 'nas:/', 'nas:/'],
  ['nfs', 'nfs://nas/vms', 'nas:/vms'],
  ['nfs', '[fd00::1]:/My VMs', '[fd00::1]:/My VMs'],
  ['smb', '\\\\nas\\backup$', '//nas/backup$'],
  ['smb', 'smb://nas/a/b', '//nas/a/b'],
])('reads the %s address %s', (protocol, typed, stored) => {
  const share = splitShare(protocol, typed)
  expect(share && joinShare(protocol, share)).toBe(stored)
})

it('takes a host alone as the server, and does not guess its export', () => {
  expect(splitShare('nfs', 'fd00::1')).toBeUndefined()
  expect(joinShare('nfs', { server: 'fd00::1', path: 'vms' })).toBe('[fd00::1]:/vms')
  expect(joinShare('nfs', { server: 'nas', path: '' })).toBe('nas:')
})
