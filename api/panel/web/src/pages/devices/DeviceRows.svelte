<script lang="ts">
  import type { Objects } from '$/api/client'
  import { createHref } from '$/form/href'
  import { follow } from '$/live/store.svelte'
  import Rows, { type Cell } from '$/parts/Rows.svelte'
  import { route } from '$/route.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/devices'

  type Device = Objects['HostDevice']
  type Pool = Objects['DevicePool']

  let { only }: { only?: Pool } = $props()

  const inventories = follow('device_inventory')
  const pools = follow('device_pool')
  const instances = follow('instance')
  const claims = $derived(instances.items.flatMap(({ vm, owner, devices }) => (devices ?? []).map((claim) => ({ ...claim, vm, owner }))))

  const matches = ({ models, addresses }: Pool, node: string, { model, address }: Device): boolean =>
    (!models?.length || models.includes(model)) && (!addresses?.length || addresses.includes(`${node}/${address}`))

  function stateOf(node: string, device: Device): Cell {
    const here = claims.filter(({ owner }) => owner === node)
    const holderOf = (address = '') => here.find((claim) => claim.address === address || claim.with?.includes(address))
    const holder = holderOf(device.address)
    const connected = holderOf(device.controller) ?? here.find(({ controller }) => controller === device.address)
    if (device.blocked) return { text: t.blocked(device.blocked) }
    if (holder) return { text: t.reserved(holder.vm), href: `/vms/${holder.vm}` }
    return { text: connected ? t.excluded(connected.vm) : t.free }
  }

  function rowOf(node: string, device: Device): Cell[] {
    const names = pools.items.filter((pool) => matches(pool, node, device)).map(({ name }) => name)
    const address = `${node}/${device.address}`
    const run = () => route.go(createHref('device_pool', { models: [device.model], addresses: [address] }))
    return [
      ...[device.address, node, device.model, device.name, device.iommu_group, names.join(', ')].map((text) => ({ text })),
      stateOf(node, device),
      { acts: device.blocked || only ? [] : [{ icon: 'plus', label: t.createFor(address), reason: refusal('create', 'device_pool'), run }] },
    ]
  }

  const rows = $derived(
    inventories.items.flatMap(({ name, devices }) =>
      (devices ?? []).filter((device) => !only || matches(only, name, device)).map((device) => rowOf(name, device)),
    ),
  )
</script>

<Rows heads={t.heads} {rows} empty={t.none} />
{#each inventories.items as { name, omitted } (name)}
  {#if omitted}<p class="soft">{t.omitted(name, omitted)}</p>{/if}
{/each}
