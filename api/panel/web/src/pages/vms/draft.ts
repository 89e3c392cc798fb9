import type { Objects } from '../../api/client'
import { parseBytes } from '../../format'
import type { Draft } from '../../parts/form'
import { form as t } from '../../texts/en/vms'
import { keysOf } from './settings'

type VM = Objects['VM']

const GiB = 2 ** 30

/** Setup holds what only the create form asks: the source of the system, the network and the first account. */
export interface Setup {
  source: 'image' | 'iso' | 'none'
  image: string
  iso: string
  drivers: string // ISO in a second CD-ROM drive
  diskSize: string
  pool: string
  network: string
  firewall: string
  user: string
  keys: string
}

/** baseOf is a new VM for an operating system. */
export function baseOf(os: unknown): VM {
  return os === 'windows' ? { name: '', os, cpus: 4, memory_bytes: 8 * GiB, tpm: true } : { name: '', cpus: 2, memory_bytes: 2 * GiB }
}

/** implied holds what the server fills in for an operating system, so that the form can show it. */
export function implied(os: unknown): Partial<VM> {
  return os === 'windows' ? { firmware: 'uefi', secure_boot: 'on', video: 'vga' } : {}
}

/** diskSizeOf is the default size of the first disk. Empty means the size of the image, or no disk. */
export function diskSizeOf(source: Setup['source'], os: unknown, catalogBytes = 0): string {
  if (source !== 'iso') return source === 'image' && catalogBytes ? `${catalogBytes / GiB} GiB` : ''
  return os === 'windows' ? '64 GiB' : '32 GiB'
}

/** rebased moves a draft to other defaults, and keeps what the user changed. */
export function rebased(draft: Draft, from: Draft, to: Draft): Draft {
  return Object.fromEntries(Object.entries(draft).map(([field, value]) => [field, value === from[field] ? to[field]! : value]))
}

/** errorsOf returns what keeps a setup from being planned. */
export function errorsOf({ source, image, iso, diskSize, user, keys }: Setup): Partial<Record<keyof Setup, string>> {
  return {
    ...(source === 'image' && !image && { image: t.imageMissing }),
    ...(source === 'iso' && !iso && { iso: t.isoMissing }),
    ...((diskSize || source === 'iso') && parseBytes(diskSize) === undefined && { diskSize: t.notASize }),
    ...(source === 'image' && !user.trim() && keysOf(keys).length > 0 && { user: t.userMissing }),
  }
}

/** withSetup adds the devices and the account of a setup to a new VM. */
export function withSetup(base: VM, setup: Setup): VM {
  const vm = { ...base }
  const { source, network, firewall } = setup
  const root = { name: 'root', size_bytes: parseBytes(setup.diskSize), pool: setup.pool === 'local' ? undefined : setup.pool }
  if (source === 'iso') {
    // The empty disk cannot boot, so the installer starts. After the installation, the disk boots.
    vm.disks = [{ ...root, boot_order: 1 }]
    vm.cdroms = [{ name: 'cd', image: setup.iso, boot_order: 2 }]
    if (vm.os === 'windows' && setup.drivers) vm.cdroms.push({ name: 'drivers', image: setup.drivers })
  } else if (source === 'image') vm.disks = [{ ...root, image: setup.image }]
  else if (root.size_bytes) vm.disks = [root]
  if (network) vm.nics = [{ network, firewalls: firewall ? [firewall] : undefined }]
  if (source !== 'image') delete vm.cloud_init
  else if (setup.user.trim()) vm.cloud_init = { ...vm.cloud_init, users: [{ name: setup.user.trim(), ssh_keys: keysOf(setup.keys), sudo: true }] }
  return vm
}

/** warningsOf says why nobody could reach a new VM. */
export function warningsOf(vm: VM): string[] {
  const { users, user_data } = vm.cloud_init ?? {}
  const locked = vm.disks?.[0]?.image && !user_data && !users?.some((user) => user.ssh_keys?.length)
  return [...(vm.nics?.length ? [] : [t.noNetwork]), ...(locked ? [t.noLogin] : [])]
}
