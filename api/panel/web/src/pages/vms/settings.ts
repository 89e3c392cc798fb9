import type { Objects } from '../../api/client'
import { type Body, type Draft, type Input, bodyOf, changedIn, draftOf, mapOf } from '../../parts/form'
import t, { settings as s } from '../../texts/en/vms'
import { hypervisorOf } from './hypervisor'

type VM = Objects['VM']
type Codec = NonNullable<Input['codec']>

function lines(text: string): string[] {
  return text.split('\n').map((line) => line.trim()).filter(Boolean)
}

/** keysOf drops the comments of an authorized_keys file. A key that PuTTY saved has several lines, and the server converts it. */
export function keysOf(text: string): string[] {
  return text.includes('---- BEGIN SSH2 PUBLIC KEY') ? [text] : lines(text).filter((line) => !line.startsWith('#'))
}

function pairOf(line: string): [string, string] {
  const cut = line.indexOf('=')
  return cut < 0 ? [line, ''] : [line.slice(0, cut).trim(), line.slice(cut + 1).trim()]
}

/** commandOf reads a JSON array as an argument vector, and any other line as a shell command. */
function commandOf(line: string): unknown {
  if (!/^\[\s*"/.test(line)) return ['sh', '-c', line]
  try {
    return JSON.parse(line)
  } catch {
    throw new Error(s.notACommand)
  }
}

const verbatim: Codec = { format: String, parse: String }
const keys: Codec = { format: (all: string[]) => all.join('\n'), parse: keysOf }
const pairs: Codec = {
  format: (all: Record<string, string>) => Object.entries(all).map((pair) => pair.join('=')).join('\n'),
  parse: (text) => mapOf(lines(text).map(pairOf)),
}
const commands: Codec = { format: (all: string[][]) => all.map((argv) => JSON.stringify(argv)).join('\n'), parse: (text) => lines(text).map(commandOf) }

/** input takes the label and the hint of a field from the texts. */
function input(field: keyof typeof s.fields, type?: Input['type'], more: Partial<Input> = {}): Input {
  const [label = field, hint] = s.fields[field]
  return { field, label, hint, type, ...more }
}

function choice(field: keyof typeof s.fields, values: readonly string[], more: Partial<Input> = {}): Input {
  return input(field, 'choice', { options: values.map((value) => ({ value, label: s.values[value] ?? value })), ...more })
}

const long = (field: keyof typeof s.fields, codec: Codec): Input => input(field, 'long', { codec })
const allowsSecureBoot = ({ firmware, machine }: Body): boolean => firmware === 'uefi' && machine !== 'i440fx'

export const general = [
  choice('os', ['linux', 'windows']),
  input('cpus', 'number', { required: true }),
  input('memory_bytes', 'size', { required: true }),
  long('description', verbatim),
  long('labels', pairs),
  input('protected', 'check'),
]

export const ha = input('ha', 'choice', { options: Object.entries(t.has).map(([value, label]) => ({ value, label })) })

export const userData = [
  long('cloud_init.user_data', verbatim),
  input('cloud_init.user_data_secret'),
  choice('cloud_init.user_data_type', ['', 'raw', 'ignition']),
]

export const cloudInit = [
  input('cloud_init.hostname'),
  input('cloud_init.packages', 'list'),
  ...userData,
  input('cloud_init.unattend_secret'),
  long('cloud_init.commands', commands),
  long('cloud_init.network', verbatim),
]

export const user = [
  input('name', 'text', { required: true }),
  input('password_secret'),
  input('password_hash_secret'),
  long('ssh_keys', keys),
  input('groups', 'list'),
  input('sudo', 'check'),
]
export const file = [input('path', 'text', { required: true }), input('mode'), long('content', verbatim), input('content_secret')]

export const disk = [
  choice('bus', ['virtio', 'scsi', 'sata', 'ide']),
  choice('cache', ['none', 'writeback', 'writethrough']),
  choice('discard', ['unmap', 'ignore']),
  input('serial'),
  input('read_iops_max', 'number'),
  input('write_iops_max', 'number'),
  input('read_bytes_per_second_max', 'size', { units: ['MiB', 'GiB'] }),
  input('write_bytes_per_second_max', 'size', { units: ['MiB', 'GiB'] }),
  input('read_only', 'check'),
  input('exclude_from_backup', 'check', { hint: undefined }),
]

export const drive = [choice('bus', ['sata', 'scsi', 'ide'])]

export const nic = (networks: readonly string[], firewalls: readonly string[]): Input[] => [
  input('network', 'choice', { options: networks.map((value) => ({ value, label: value })) }),
  input('firewalls', 'some', { options: firewalls.map((value) => ({ value, label: value })) }),
  choice('link', ['up', 'down']),
  choice('model', ['virtio', 'e1000e', 'e1000', 'rtl8139']),
  input('addresses', 'list'),
  input('mac'),
  input('mtu', 'number'),
  input('bytes_per_second_max', 'size', { units: ['MiB', 'GiB'] }),
  input('physical_slot', 'number'),
  choice('anti_spoof', ['', 'on', 'off']),
]

function standbyInputs(nodes: readonly string[]): Input[] {
  const shown = ({ standby }: Draft): boolean => !!standby
  const options = [{ value: '', label: s.values.off }, { value: 'on', label: s.values.on }]
  return [
    input('standby', 'choice', { options, codec: { format: () => 'on', parse: () => ({}) } }),
    ...(['standby.rpo_ns', 'standby.max_loss_ns', 'standby.wait_ns'] as const).map((field) => input(field, 'span', { shown })),
    input('standby.node', 'text', { shown, suggest: nodes }),
    input('standby.pool', 'text', { shown }),
  ]
}

/** Section is a collapsible part of the VM form. */
export interface Section {
  title: string
  inputs: Input[]
}

/** sectionsOf returns the advanced settings, which both the create and the edit form have. */
export function sectionsOf(nodes: readonly string[]): Section[] {
  const sections = {
    hypervisor: [choice('hypervisor', ['', 'kvm', 'xen']), choice('xen_mode', ['hvm', 'pvh', 'pv'], { shown: ({ hypervisor }) => hypervisor === 'xen' })],
    firmware: [
      choice('machine', ['q35', 'i440fx']),
      choice('firmware', ['bios', 'uefi']),
      choice('secure_boot', ['off', 'on'], { shown: allowsSecureBoot }),
      choice('graphics', ['vnc', 'none']),
      choice('video', ['virtio', 'vga', 'none'], { shown: ({ graphics }) => graphics !== 'none' }),
      choice('rng', ['on', 'off']),
      input('hardware_version', 'number'),
      input('machine_version'),
      choice('scsi_controller', ['virtio', 'lsi', 'megasas', 'pvscsi']),
      choice('generation_id', ['', 'on', 'off']),
      input('devices', 'list'),
      input('tpm', 'check'),
    ],
    cpu: [
      input('cpu_model', 'text', { suggest: ['host', 'x86-64-v2', 'x86-64-v3', 'x86-64-v4'] }),
      input('cpus_max', 'number'),
      input('cpu_weight', 'number'),
      input('cpu_limit_percent', 'number'),
      ...(['cpu_topology.sockets', 'cpu_topology.cores', 'cpu_topology.threads'] as const).map((field) => input(field, 'number')),
      input('memory_max_bytes', 'size'),
      choice('memory_growth', ['balloon', 'hotplug']),
      choice('huge_pages', ['off', '2MiB', '1GiB']),
      input('dedicated_cpus', 'check'),
      input('nested_virtualization', 'check'),
    ],
    placement: [
      ha,
      input('placement.node', 'choice', { options: [{ value: '', label: s.anywhere }, ...nodes.map((value) => ({ value }))] }),
      choice('placement.strategy', ['', 'spread', 'pack']),
      input('priority', 'number'),
      input('group'),
      ...(['placement.nodes', 'placement.affinity', 'placement.anti_affinity'] as const).map((field) => long(field, pairs)),
    ],
    standby: standbyInputs(nodes),
    restart: [input('restart.attempts', 'number'), choice('restart.then', ['stop', 'move']), input('restart.delay_ns', 'span'), input('restart.within_ns', 'span')],
    shutdown: [input('shutdown_timeout_ns', 'span')],
    snapshots: [
      input('snapshots.every_ns', 'span'),
      input('snapshots.cron'),
      input('snapshots.time_zone'),
      ...(['last', 'hourly', 'daily', 'weekly', 'monthly'] as const).map((period) => input(`snapshots.keep_${period}`, 'number')),
      input('snapshots.memory', 'check'),
      input('snapshots.quiesce', 'check'),
    ],
    backups: [choice('freeze', ['on', 'off']), input('exclude_from_backup', 'list')],
    kernel: [input('boot.kernel'), input('boot.initrd'), input('boot.args')],
  }
  return Object.entries(sections).map(([id, inputs]) => ({ title: s.sections[id as keyof typeof sections], inputs }))
}

/** startOf is what a form first shows for an object. An omitted choice shows its first option, which is the server's default. */
export function startOf(inputs: readonly Input[], object: object): Draft {
  const draft = draftOf(inputs, object)
  for (const { field, options } of inputs) if (options && !draft[field]) draft[field] = options[0]?.value ?? ''
  return draft
}

/** edited applies the changed fields of a draft to an object. Everything else stays exactly as it is. */
export function edited<T extends object>(inputs: readonly Input[], draft: Draft, object: T, start = startOf(inputs, object)) {
  const { body, errors } = bodyOf(changedIn(inputs, draft, start), draft, object)
  return { object: body as T, errors }
}

/** withoutHidden drops the settings that the form hides because another choice rules them out. */
export function withoutHidden(vm: VM, draft: Draft, before?: VM): VM {
  const secure_boot = vm.secure_boot === 'on' && !allowsSecureBoot(draft) ? 'off' : vm.secure_boot
  const hidden = draft.graphics === 'none' && before?.graphics !== 'none'
  const xen_mode = hypervisorOf(vm) === 'xen' ? vm.xen_mode : undefined
  const standby = vm.standby ?? (draft.standby ? {} : undefined) // clearing its last setting does not remove it
  return { ...vm, standby, xen_mode, secure_boot, video: hidden && vm.video !== 'none' ? undefined : vm.video }
}

/** pinned states the hardware of an existing Windows VM. The server would fill omitted settings with other devices. */
export function pinned(vm: VM): VM {
  if (vm.os !== 'windows') return vm
  return {
    ...vm,
    firmware: vm.firmware || 'bios',
    secure_boot: vm.secure_boot || 'off',
    video: vm.video || (vm.graphics === 'none' ? undefined : 'virtio'),
    disks: vm.disks?.map((one) => (one.bus || one.read_only ? one : { ...one, bus: 'virtio' })),
    nics: vm.nics?.map((one) => ({ ...one, model: one.model || 'virtio' })),
  }
}

/** Item is an entry of a list in the form, such as a cloud-init user. */
export interface Item<T> {
  object: T
  draft: Draft
}

export function itemsOf<T extends object>(inputs: readonly Input[], objects?: readonly T[] | null): Item<T>[] {
  return (objects ?? []).map((object) => ({ object, draft: startOf(inputs, object) }))
}

/** withItems sets the cloud-init users and files of a VM. */
export function withItems(vm: VM, users: Item<Objects['CloudInitUser']>[], files: Item<Objects['CloudInitFile']>[]): VM {
  const all = {
    ...vm.cloud_init,
    users: users.length ? users.map((one) => edited(user, one.draft, one.object).object) : undefined,
    files: files.length ? files.map((one) => ({ ...{ content: '' }, ...edited(file, one.draft, one.object).object })) : undefined,
  }
  return { ...vm, cloud_init: vm.cloud_init || users.length || files.length ? all : undefined }
}

/** bootDevices lists the devices that can boot, by an ID such as disks.0. */
export function bootDevices(vm: VM): { id: string; label: string; order?: number }[] {
  return [
    ...(vm.disks ?? []).map((one, i) => ({ id: `disks.${i}`, label: s.boot.disk(one.name), order: one.boot_order })),
    ...(vm.cdroms ?? []).map((one, i) => ({ id: `cdroms.${i}`, label: s.boot.cdrom(one.name), order: one.boot_order })),
    ...(vm.nics ?? []).map((one, i) => ({ id: `nics.${i}`, label: s.boot.nic(one.network), order: one.boot_order })),
  ]
}

export function bootOrderOf(vm: VM): string[] {
  return bootDevices(vm).filter(({ order }) => order).sort((a, b) => a.order! - b.order!).map(({ id }) => id)
}

/** withBootOrder numbers the devices in the given order. Devices that are not in it do not boot. */
export function withBootOrder(vm: VM, order: readonly string[]): VM {
  if (order.join() === bootOrderOf(vm).join()) return vm
  const number = <T>(list: string, all?: T[] | null) => all?.map((one, i) => ({ ...one, boot_order: order.indexOf(`${list}.${i}`) + 1 || undefined }))
  return { ...vm, disks: number('disks', vm.disks), cdroms: number('cdroms', vm.cdroms), nics: number('nics', vm.nics) }
}
