import { type Act, type Choice, type Chosen, act } from '../../act/act.svelte'
import { flags, tenantFlag } from '../../act/flags'
import type { Objects } from '../../api/client'
import { type Input, changedIn } from '../../parts/form'
import { devices as t } from '../../texts/en/vms'
import { diskOf, nextName } from './disk'
import * as settings from './settings'

type VM = Objects['VM']
type Disk = NonNullable<VM['disks']>[number]
type Drive = Objects['CDROM']
type NIC = NonNullable<VM['nics']>[number]

/** change opens the dialog for one change of what a VM has, which its running guest gets as well. */
function change(vm: VM, verb: string, next: (chosen: Chosen) => Partial<VM>, command: (chosen: Chosen) => string[] | undefined, more: Partial<Act> = {}): void {
  const tenant = vm.tenant ?? 'default'
  act({
    title: t.title(verb, vm.name),
    verb,
    done: t.done(vm.name),
    steps: [
      {
        name: vm.name,
        change: (chosen) => ({ method: 'PUT', path: `/v1/vms/${vm.name}`, query: { tenant }, body: { ...vm, ...next(chosen) }, ifMatch: `"${vm.modified}"` }),
        undo: { kind: 'vm', name: vm.name, tenant },
      },
    ],
    command: (_, chosen) => {
      const words = command(chosen)
      return words && ['vm', ...words, ...tenantFlag(tenant)]
    },
    ...more,
  })
}

const options = (names: string[]) => names.map((name) => ({ value: name, label: name }))

/** addDisk gives a VM one more disk. The first pool is the default; free are the volumes that no VM has. */
export function addDisk(vm: VM, pools: string[], free: string[]): void {
  change(
    vm,
    t.addDisk,
    (chosen) => ({ disks: [...(vm.disks ?? []), diskOf(chosen)] }),
    (chosen) => {
      const { name, volume, pool } = diskOf(chosen)
      return ['disk', 'attach', vm.name, name, ...flags({ volume, size: volume ? '' : String(chosen.size).replaceAll(' ', ''), pool })]
    },
    {
      choices: [
        { name: 'name', label: t.name, value: nextName(vm.disks ?? []) },
        ...(free.length ? [{ name: 'volume', label: t.volume, value: '', options: [{ value: '', label: t.newVolume }, ...options(free)] }] : []),
        { name: 'size', label: t.size, value: '10 GiB', size: true, hint: t.sizeHint },
        { name: 'pool', label: t.pool, value: pools[0] ?? 'local', options: options(pools) },
      ],
    },
  )
}

/** removeDisk takes a disk from a VM; owned: its volume was made with the VM, and goes with it. */
export function removeDisk(vm: VM, disk: Disk, owned: boolean): void {
  change(
    vm,
    owned ? t.deleteDisk : t.detachDisk,
    () => ({ disks: vm.disks?.filter((one) => one.name !== disk.name) }),
    () => ['disk', 'detach', vm.name, disk.name, ...(owned ? ['--delete'] : [])],
    owned
      ? { title: t.deleteTitle(disk.name, vm.name), about: t.deleteAbout, danger: true, confirm: disk.name }
      : { title: t.detachTitle(disk.name, vm.name), about: t.detachAbout },
  )
}

/** Editor describes the dialog for the options of a device. */
interface Editor {
  title: string
  list: 'disks' | 'cdroms' | 'nics'
  inputs: Input[]
  command?: string[] // after "vm", without flags
  flagOf?: Record<string, string> // by field; a change to any other field has no command
  follows?: Record<string, Choice['follows']> // by field
}

function editDevice(vm: VM, device: Disk | Drive | NIC, { title, list, inputs, command, flagOf = {}, follows = {} }: Editor): void {
  const start = settings.startOf(inputs, device)
  const next = (chosen: Chosen): Partial<VM> => {
    const { object, errors } = settings.edited(inputs, chosen, device)
    // Unreadable input goes out as it is, and the API says what it takes.
    const edited = { ...object, ...Object.fromEntries(Object.keys(errors).map((field) => [field, chosen[field]])) }
    return settings.pinned({ ...vm, [list]: vm[list]?.map((one) => (one === device ? edited : one)) })
  }
  const commandOf = (chosen: Chosen): string[] | undefined => {
    const fields = changedIn(inputs, chosen, start).map(({ field }) => field)
    if (!command || !fields.length || fields.some((field) => !flagOf[field] || !String(chosen[field] || ''))) return undefined
    return [...command, ...fields.flatMap((field) => [`--${flagOf[field]}`, String(chosen[field]).replace(/,\s*/g, ',').replaceAll(' ', '')])]
  }
  const choices = inputs.map(({ field, label, hint, options }): Choice => ({ name: field, label, hint, value: start[field], options, follows: follows[field] }))
  change(vm, t.save, next, commandOf, { title, choices })
}

export function setDisk(vm: VM, disk: Disk): void {
  const flagOf = {
    cache: 'cache', discard: 'discard', read_iops_max: 'read-iops-max', write_iops_max: 'write-iops-max',
    read_bytes_per_second_max: 'read-bytes-max', write_bytes_per_second_max: 'write-bytes-max',
  }
  const command = ['disk', 'set', vm.name, disk.name]
  editDevice(vm, disk, { title: t.editTitle(disk.name, vm.name), list: 'disks', inputs: settings.disk, command, flagOf })
}

export function setDrive(vm: VM, drive: Drive): void {
  editDevice(vm, drive, { title: t.editTitle(drive.name, vm.name), list: 'cdroms', inputs: settings.drive })
}

type Options = NonNullable<Choice['options']>

const withISO = (vm: VM, drive: Drive, image?: string) => ({ cdroms: vm.cdroms?.map((one) => (one === drive ? { ...one, image } : one)) })

export function addDrive(vm: VM, isos: Options, hint?: string): void {
  const name = nextName(vm.cdroms ?? [], 'cd')
  change(
    vm,
    t.addDrive,
    ({ image }) => ({ cdroms: [...(vm.cdroms ?? []), { name, image: String(image) || undefined }] }),
    ({ image }) => (image ? ['cdrom', 'insert', vm.name, String(image), '--drive', name] : undefined),
    { about: t.addDriveAbout, choices: [{ name: 'image', label: t.iso, hint, value: '', options: [{ value: '', label: t.empty }, ...isos] }] },
  )
}

export function insert(vm: VM, drive: Drive, isos: Options, hint?: string): void {
  change(
    vm,
    t.insert,
    ({ image }) => withISO(vm, drive, String(image)),
    ({ image }) => ['cdrom', 'insert', vm.name, String(image), '--drive', drive.name],
    { choices: [{ name: 'image', label: t.iso, hint, value: isos[0]?.value ?? '', options: isos }] },
  )
}

export function eject(vm: VM, drive: Drive): void {
  change(vm, t.eject, () => withISO(vm, drive), () => ['cdrom', 'eject', vm.name, '--drive', drive.name])
}

export function removeDrive(vm: VM, drive: Drive): void {
  const cdroms = vm.cdroms?.filter((one) => one !== drive)
  change(vm, t.removeDrive, () => ({ cdroms }), () => undefined, { title: t.removeDriveTitle(drive.name, vm.name) })
}

/** plugIn connects a VM to one more network. */
export function plugIn(vm: VM, networks: string[], firewalls: string[]): void {
  const nicOf = (chosen: Chosen): NIC => ({ network: String(chosen.network), ...(chosen.firewall ? { firewalls: [String(chosen.firewall)] } : {}) })
  change(
    vm,
    t.plugIn,
    (chosen) => ({ nics: [...(vm.nics ?? []), nicOf(chosen)] }),
    (chosen) => ['nic', 'attach', vm.name, String(chosen.network), ...flags({ firewall: chosen.firewall })],
    {
      choices: [
        { name: 'network', label: t.network, value: networks[0] ?? '', options: options(networks) },
        { name: 'firewall', label: t.firewall, value: '', options: [{ value: '', label: t.none }, ...options(firewalls)] },
      ],
    },
  )
}

/** setNIC changes the options of an interface. */
export function setNIC(vm: VM, nic: NIC, networks: string[], firewalls: string[]): void {
  const flagOf = { link: 'link', firewalls: 'firewall', model: 'model', addresses: 'address', mtu: 'mtu', anti_spoof: 'anti-spoof' }
  const command = ['nic', 'set', vm.name, nic.mac ?? nic.network]
  const inputs = settings.nic([...new Set([nic.network, ...networks])], [...new Set([...(nic.firewalls ?? []), ...firewalls])])
  const addresses = ({ network }: Chosen): string => (network === nic.network ? (nic.addresses ?? []).join(', ') : '')
  editDevice(vm, nic, { title: t.setTitle(nic.network, vm.name), list: 'nics', inputs, command, flagOf, follows: { addresses } })
}

/** unplug takes an interface from a VM. */
export function unplug(vm: VM, nic: NIC): void {
  change(
    vm,
    t.unplug,
    () => ({ nics: vm.nics?.filter((one) => one.mac !== nic.mac) }),
    () => ['nic', 'detach', vm.name, nic.mac ?? nic.network],
    { title: t.unplugTitle(vm.name, nic.network), danger: true },
  )
}
