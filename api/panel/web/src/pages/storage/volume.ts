import { type Chosen, act } from '../../act/act.svelte'
import { tenantFlag } from '../../act/flags'
import { sizeOf } from '../../parts/form'
import type { Objects } from '../../api/client'
import { parseBytes } from '../../format'
import t from '../../texts/en/storage'
import { deleteQuery, purgeChoice } from '../trash/trash'

type Volume = Objects['Volume']
type VM = Objects['VM']
type Replica = Objects['Replica']
const v = t.volume

/** Copies finds who uses a volume, and where it lies. */
export class Copies {
  private users = new Map<string, string>() // by the key of a volume, or the ID of the VM
  private replicas = new Map<string, Replica[]>()

  constructor(vms: readonly VM[], replicas: readonly Replica[]) {
    for (const vm of vms) for (const disk of vm.disks ?? []) if (disk.volume) this.users.set(`${vm.tenant}/${disk.volume}`, vm.name)
    for (const vm of vms) this.users.set(vm.id ?? '', vm.name)
    for (const replica of replicas) {
      const known = this.replicas.get(replica.of_id ?? '')
      if (known) known.push(replica)
      else this.replicas.set(replica.of_id ?? '', [replica])
    }
  }

  userOf(volume: Volume): string | undefined {
    return this.users.get(volume.standby_of ?? `${volume.tenant}/${volume.name}`)
  }

  of(volume: Volume): Replica[] {
    return this.replicas.get(volume.id ?? '') ?? []
  }

  /** sizeOf is the size that was asked for, or what its image gave it. */
  sizeOf(volume: Volume): number | undefined {
    return volume.size_bytes || this.of(volume)[0]?.size_bytes
  }
}

const queryOf = (volume: Volume) => ({ tenant: volume.tenant ?? 'default' })

export function deleteVolumes(volumes: Volume[], then?: () => void): void {
  const names = volumes.map((volume) => volume.name)
  const tenant = volumes[0]?.tenant
  act({
    title: v.deleteTitle(names),
    verb: t.delete,
    done: t.deleted,
    danger: true,
    confirm: names.length === 1 ? names[0] : String(names.length),
    choices: [purgeChoice],
    steps: volumes.map(({ name, tenant, modified }) => ({
      name,
      change: (chosen) => ({ method: 'DELETE', path: `/v1/volumes/${name}`, query: deleteQuery(tenant, chosen), ifMatch: `"${modified}"` }),
      undo: { kind: 'volume', name, tenant },
    })),
    command: (_, chosen) => [
      'volume',
      'delete',
      ...volumes.filter((volume) => volume.tenant === tenant).map((volume) => volume.name),
      ...(chosen.purge ? ['--purge'] : []),
      ...tenantFlag(tenant),
    ],
    then,
  })
}

export function growVolume(volume: Volume, size: number, verb = v.grow): void {
  act({
    title: v.growTitle(volume.name),
    about: v.growAbout,
    verb,
    done: v.grown,
    choices: [{ name: 'size_bytes', label: v.newSize, value: sizeOf(size), size: true }],
    steps: [
      {
        name: volume.name,
        change: (chosen) => ({
          method: 'PUT',
          path: `/v1/volumes/${volume.name}`,
          query: queryOf(volume),
          body: { ...volume, size_bytes: parseBytes(String(chosen.size_bytes)) ?? String(chosen.size_bytes) },
          ifMatch: `"${volume.modified}"`,
        }),
      },
    ],
    command: (_, chosen) => ['volume', 'grow', volume.name, '--size', String(chosen.size_bytes).replaceAll(' ', ''), ...tenantFlag(volume.tenant)],
  })
}

export function attachVolume(volume: Volume, vms: VM[]): void {
  const vmOf = (name: unknown): VM => vms.find((vm) => vm.name === name) ?? vms[0]!
  act({
    title: v.attachTitle(volume.name),
    verb: v.attach,
    done: v.attached,
    choices: [{ name: 'vm', label: v.vm, value: vms[0]!.name, options: vms.map(({ name }) => ({ value: name, label: name })) }],
    steps: [
      {
        name: volume.name,
        change: (chosen) => {
          const vm = vmOf(chosen.vm)
          return { method: 'PUT', path: `/v1/vms/${vm.name}`, query: queryOf(volume), body: { ...vm, disks: [...(vm.disks ?? []), { name: volume.name, volume: volume.name }] }, ifMatch: `"${vm.modified}"` }
        },
      },
    ],
    command: (_, chosen) => ['vm', 'disk', 'attach', vmOf(chosen.vm).name, volume.name, '--volume', volume.name, ...tenantFlag(volume.tenant)],
  })
}

export function cloneVolume(volume: Volume): void {
  act({
    title: v.copyTitle(volume.name),
    verb: v.copy,
    done: v.copied,
    choices: [
      { name: 'name', label: v.copyName, value: `${volume.name}-copy` },
      { name: 'linked', label: v.linked, hint: v.linkedHint },
    ],
    steps: [
      {
        name: volume.name,
        change: (chosen) => ({
          method: 'POST',
          path: '/v1/volumes',
          query: queryOf(volume),
          body: { name: chosen.name, pool: volume.pool, source: volume.name, clone: chosen.linked ? 'linked' : 'full' },
        }),
      },
    ],
    command: (_, chosen) => ['volume', 'clone', volume.name, String(chosen.name), ...(chosen.linked ? ['--linked'] : []), ...tenantFlag(volume.tenant)],
  })
}

/** moveVolume offers to delete those of the snapshots that block the move. */
export function moveVolume(volume: Volume, pools: string[], snapshots: Objects['Snapshot'][]): void {
  const blocking = snapshots.filter(({ disks }) => disks?.some((disk) => disk.volume_id === volume.id)).map(({ name }) => name)
  const bodyOf = (chosen: Chosen) => ({ pool: chosen.pool, delete_snapshots: chosen.delete_snapshots ? blocking : undefined })
  act({
    title: v.moveTitle(volume.name),
    about: v.moveAbout,
    verb: v.move,
    done: v.moved,
    choices: [
      { name: 'pool', label: v.to, value: pools[0]!, options: pools.map((name) => ({ value: name, label: name })) },
      ...(blocking.length ? [{ name: 'delete_snapshots', label: v.deleteSnapshots, hint: blocking.join(', ') }] : []),
    ],
    steps: [{ name: volume.name, change: (chosen) => ({ method: 'POST', path: `/v1/volumes/${volume.name}/move`, query: queryOf(volume), body: bodyOf(chosen) }) }],
    command: (_, chosen) => [
      'volume', 'move', volume.name, '--pool', String(chosen.pool),
      ...(chosen.delete_snapshots ? ['--delete-snapshots', blocking.join(',')] : []),
      ...tenantFlag(volume.tenant),
    ],
  })
}
