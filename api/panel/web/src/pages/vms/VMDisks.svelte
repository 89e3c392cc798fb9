<script lang="ts">
  import type { Objects } from '$/api/client'
  import { bytes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Card from '$/parts/Card.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import { omittedISOs } from '$/pages/images/media'
  import { offersOf } from '$/pages/images/offers.svelte'
  import { hrefOf } from '$/pages/registry'
  import { defaultFirst, usableStorage } from '$/pages/storage/usable.svelte'
  import { Copies, growVolume, moveVolume } from '$/pages/storage/volume'
  import { refusal } from '$/session/can.svelte'
  import storage from '$/texts/en/storage'
  import { devices as d, one } from '$/texts/en/vms'
  import { addDisk, addDrive, eject, insert, removeDisk, removeDrive, setDisk, setDrive } from './devices'

  let { vm }: { vm: Objects['VM'] } = $props()

  const vms = follow('vm')
  const volumes = follow('volume')
  const snapshots = follow('snapshot')
  const replicas = follow('replica')
  const tenant = $derived(vm.tenant ?? 'default')
  const offers = offersOf(() => tenant)
  const isos = $derived(offers.all.filter(({ medium }) => medium === 'iso').map(({ name, label }) => ({ value: name, label })))
  const omitted = $derived(omittedISOs(offers.all))
  const noISO = $derived(isos.length ? undefined : [d.noISO, omitted].filter(Boolean).join(' '))
  const usable = usableStorage(() => tenant)
  const copies = $derived(new Copies([], replicas.items))
  const reason = $derived(refusal('update', 'vm', vm.tenant, vm.name))

  function add(): void {
    const used = new Set(vms.items.flatMap((one) => (one.disks ?? []).map((disk) => `${one.tenant}/${disk.volume}`)))
    const free = volumes.items.filter((volume) => volume.tenant === vm.tenant && !volume.standby_of && !used.has(`${volume.tenant}/${volume.name}`))
    addDisk(vm, defaultFirst(usable.pools), free.map((volume) => volume.name))
  }

  function diskRow(disk: Objects['Disk']): Cell[] {
    const volume = volumes.get(`${tenant}/${disk.volume}`)
    const size = volume ? copies.sizeOf(volume) : disk.size_bytes
    const owned = volume ? volume.owner_vm === vm.id : disk.volume === `${vm.name}-${disk.name}`
    const noResize = volume ? refusal('update', 'volume', tenant, volume.name) : d.noVolume
    const targets = defaultFirst(usable.pools).filter((pool) => pool !== volume?.pool)
    const noMove = noResize ?? (targets.length ? undefined : storage.volume.moveNone)
    const move = (): void => volume && moveVolume(volume, targets, snapshots.items)
    return [
      { text: disk.name },
      { text: disk.volume, href: disk.volume && hrefOf('volume', disk.volume, vm.tenant) },
      { text: bytes(size) },
      { text: volume?.pool ?? disk.pool },
      { text: disk.image },
      { text: disk.bus || 'virtio' },
      { text: disk.boot_order },
      {
        acts: [
          { icon: 'resize', label: `${d.resize} ${disk.name}`, reason: noResize, run: () => volume && growVolume(volume, size ?? 0, d.resize) },
          { icon: 'move', label: `${storage.volume.move} ${disk.name}`, reason: noMove, run: move },
          { icon: 'edit', label: `${d.edit} ${disk.name}`, reason, run: () => setDisk(vm, disk) },
          { icon: owned ? 'delete' : 'out', label: `${owned ? d.deleteDisk : d.detachDisk} ${disk.name}`, reason, run: () => removeDisk(vm, disk, owned) },
        ],
      },
    ]
  }

  function driveRow(drive: Objects['CDROM']): Cell[] {
    return [
      { text: drive.name },
      { text: drive.image || d.empty },
      { text: drive.bus || 'sata' },
      { text: drive.boot_order },
      {
        acts: [
          { icon: 'disc', label: d.insertInto(drive.name), reason: reason ?? noISO, run: () => insert(vm, drive, isos, omitted) },
          { icon: 'eject', label: `${d.eject} ${drive.name}`, reason: drive.image ? reason : d.isEmpty, run: () => eject(vm, drive) },
          { icon: 'edit', label: `${d.edit} ${drive.name}`, reason, run: () => setDrive(vm, drive) },
          { icon: 'delete', label: `${d.removeDrive} ${drive.name}`, reason, run: () => removeDrive(vm, drive) },
        ],
      },
    ]
  }
</script>

<Card title={one.tabs.disks}>
  {#snippet more()}<Button icon="plus" {reason} busy={!usable.loaded} onclick={add}>{d.addDisk}</Button>{/snippet}
  <Rows heads={[one.disk, one.volume, one.size, one.pool, one.image, one.bus, d.bootOrder, '']} rows={(vm.disks ?? []).map(diskRow)} empty={one.noDisks} />
</Card>
<Card title={d.drives}>
  {#snippet more()}<Button icon="plus" {reason} busy={!offers.loaded} onclick={() => addDrive(vm, isos, omitted)}>{d.addDrive}</Button>{/snippet}
  <Rows heads={[d.drive, d.iso, one.bus, d.bootOrder, '']} rows={(vm.cdroms ?? []).map(driveRow)} empty={d.noDrives} />
</Card>
