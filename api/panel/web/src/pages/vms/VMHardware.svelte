<script lang="ts">
  import type { Objects } from '$/api/client'
  import { bytes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import { Copies } from '$/pages/storage/volume'
  import Card from '$/parts/Card.svelte'
  import Icon from '$/parts/Icon.svelte'
  import type { IconName } from '$/parts/icons'
  import t from '$/texts/en/summary'
  import vms, { devices, form, one } from '$/texts/en/vms'
  import { type Guest, hrefOf } from './guest'

  interface Part {
    icon: IconName
    name: string
    text: string
    tab: string // on which it can be changed
  }

  let { guest }: { guest: Guest } = $props()

  const volumes = follow('volume')
  const replicas = follow('replica')
  const { vm, instance } = $derived(guest)
  const copies = $derived(new Copies([], replicas.items))
  const list = (...texts: unknown[]): string => texts.filter(Boolean).join(', ')

  function diskOf(disk: Objects['Disk']): Part {
    const volume = volumes.get(`${vm.tenant}/${disk.volume}`)
    const size = volume ? copies.sizeOf(volume) : disk.size_bytes
    return { icon: 'storage', name: t.diskOf(disk.name), text: t.inPool(bytes(size), volume?.pool ?? disk.pool), tab: 'disks' }
  }

  function nicOf(nic: Objects['NIC']): Part {
    const text = list(nic.link === 'down' && t.linkDown, ...(nic.addresses ?? []), nic.mac)
    return { icon: 'network', name: t.nicOf(nic.network), text, tab: 'networks' }
  }

  const type = $derived(vm.firmware === 'uefi' ? 'uefi' : 'bios')
  const firmware = $derived(list(form.firmwares[type], vm.secure_boot === 'on' && one.secureBoot, vm.tpm && one.tpm, instance?.machine_type))
  const passed = $derived(instance?.devices?.map(({ pool, address }) => `${pool} (${address})`) ?? vm.devices ?? [])
  const parts = $derived<Part[]>([
    { icon: 'cpu', name: vms.cpus, text: vm.cpus_max ? t.upTo(String(vm.cpus), vm.cpus_max) : String(vm.cpus), tab: 'edit' },
    { icon: 'memory', name: vms.memory, text: bytes(vm.memory_bytes), tab: 'edit' },
    ...(vm.disks ?? []).map(diskOf),
    ...(vm.cdroms ?? []).map(({ image }): Part => ({ icon: 'disc', name: t.drive, text: image || devices.empty, tab: 'disks' })),
    ...(vm.nics ?? []).map(nicOf),
    ...passed.map((text): Part => ({ icon: 'node', name: one.devices, text, tab: 'edit' })),
    { icon: 'power', name: one.firmware, text: firmware, tab: 'edit' },
  ])
</script>

<Card title={t.hardware}>
  <ul>
    {#each parts as { icon, name, text, tab }, i (i)}
      <li><a href="{hrefOf(vm)}/{tab}"><span class="soft"><Icon name={icon} />{name}</span>{text}</a></li>
    {/each}
  </ul>
</Card>

<style>
  a {
    display: grid;
    grid-template-columns: 130px minmax(0, 1fr);
    align-items: start;
    gap: var(--space-3);
    margin: 0 calc(-1 * var(--space-2));
    padding: var(--space-1) var(--space-2);
    border-radius: var(--radius);
    color: var(--text);
    overflow-wrap: anywhere;
  }
  a:hover {
    background: var(--hover);
    text-decoration: none;
  }
  span {
    display: flex;
    align-items: center;
    gap: var(--space-2);
  }
</style>
