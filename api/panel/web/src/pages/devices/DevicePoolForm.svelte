<script lang="ts">
  import ObjectForm from '$/act/ObjectForm.svelte'
  import { follow } from '$/live/store.svelte'
  import type { Input } from '$/parts/form'
  import { route } from '$/route.svelte'
  import t from '$/texts/en/devices'

  let { name }: { name?: string } = $props()

  const pools = follow('device_pool')
  const before = $derived(name ? pools.get(name) : undefined)
  const { query } = route
  const inputs: Input[] = [
    { field: 'name', label: t.name, required: true },
    { field: 'models', label: t.models, hint: t.modelsHint, type: 'list', value: query.get('model') ?? '' },
    { field: 'addresses', label: t.addresses, hint: t.addressesHint, type: 'list', value: query.get('address') ?? '' },
    { field: 'tenants', label: t.tenants, hint: t.tenantsHint, type: 'list' },
    { field: 'description', label: t.description },
  ]
  const above = { title: t.title, href: '/devices' }
  const href = (pool: string): string => `/devices/pools/${pool}`
</script>

{#if !name || before}<ObjectForm kind="device_pool" title={name ? t.editTitle(name) : t.create} {above} {inputs} {before} {href} />{/if}
