import type { Objects } from '../../api/client'
import { bytes, parseBytes } from '../../format'

type VM = Objects['VM']

/** Draft is a VM as the form holds it: sizes and lists are texts. */
export interface Draft {
  name: string
  description: string
  cpus: number
  memory: string
  image: string // emptyDisk, noDisk, or the name of an image
  diskSize: string
  pool: string
  network: string
  firewall: string
  user: string
  keys: string
  userData: string
  labels: string
  node: string
  ha: string
  firmware: string
  on: boolean
}

export const noDisk = ''
export const emptyDisk = '*' // no image has this name

const GiB = 2 ** 30

export function newDraft(): Draft {
  return {
    name: '', description: '', cpus: 2, memory: '2 GiB', image: noDisk, diskSize: '', pool: 'local', network: '', firewall: '',
    user: '', keys: '', userData: '', labels: '', node: '', ha: 'none', firmware: 'bios', on: true,
  }
}

/** draftOf is the draft of a VM that exists. Its disks, networks and accounts are changed elsewhere. */
export function draftOf(vm: VM): Draft {
  return {
    ...newDraft(),
    name: vm.name,
    description: vm.description ?? '',
    cpus: vm.cpus,
    memory: bytes(vm.memory_bytes, 2),
    labels: Object.entries(vm.labels ?? {})
      .map(([key, value]) => `${key}=${value}`)
      .join('\n'),
    node: vm.placement?.node ?? '',
    ha: vm.ha || 'none',
    firmware: vm.firmware || 'bios',
    on: vm.power !== 'off',
  }
}

function lines(text: string): string[] {
  return text
    .split('\n')
    .map((line) => line.trim())
    .filter(Boolean)
}

/** keysOf drops the comments of an authorized_keys file. A key that PuTTY saved has several lines, and the server converts it. */
function keysOf(text: string): string[] {
  return text.includes('---- BEGIN SSH2 PUBLIC KEY') ? [text] : lines(text).filter((line) => !line.startsWith('#'))
}

/** lacksUser tells keys that nobody could use: they belong to the first account. */
export function lacksUser({ user, keys }: Pick<Draft, 'user' | 'keys'>): boolean {
  return !user && lines(keys).length > 0
}

function labelsOf(text: string): Record<string, string> | undefined {
  const all = lines(text).map((line) => {
    const cut = line.indexOf('=')
    return cut < 0 ? [line, ''] : [line.slice(0, cut).trim(), line.slice(cut + 1).trim()]
  })
  return all.length ? Object.fromEntries(all) : undefined
}

/** written is how a choice stands in the VM: what is so anyway is left out, unless somebody wrote it down. */
function written(now: string, anyway: string, before: string | undefined): string | undefined {
  if (now === (before || anyway)) return before
  return now === anyway ? undefined : now
}

/** vmOf is the VM that a draft describes, on top of one that exists. */
export function vmOf(draft: Draft, before?: VM): VM {
  const memory = parseBytes(draft.memory) ?? 0
  const vm: VM = {
    ...before,
    name: draft.name,
    description: draft.description || undefined,
    cpus: draft.cpus,
    // What was shown rounded and not touched stays as it was.
    memory_bytes: before && draft.memory === bytes(before.memory_bytes, 2) ? before.memory_bytes : memory,
    labels: labelsOf(draft.labels),
    placement: draft.node || before?.placement ? { ...before?.placement, node: draft.node || undefined } : undefined,
    ha: written(draft.ha, 'none', before?.ha),
    firmware: written(draft.firmware, 'bios', before?.firmware),
    power: written(draft.on ? 'on' : 'off', 'on', before?.power),
  }
  if (before) return vm
  if (draft.image !== noDisk) {
    const size = parseBytes(draft.diskSize) ?? (draft.image === emptyDisk ? 10 * GiB : undefined)
    vm.disks = [{ name: 'root', image: draft.image === emptyDisk ? undefined : draft.image, size_bytes: size, pool: draft.pool && draft.pool !== 'local' ? draft.pool : undefined }]
  }
  if (draft.network) vm.nics = [{ network: draft.network, firewalls: draft.firewall ? [draft.firewall] : undefined }]
  if (draft.user) vm.cloud_init = { users: [{ name: draft.user.trim(), ssh_keys: keysOf(draft.keys), sudo: true }] }
  if (draft.userData.trim()) vm.cloud_init = { ...vm.cloud_init, user_data: draft.userData }
  return vm
}
