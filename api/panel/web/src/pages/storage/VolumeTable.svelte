<script lang="ts">
  import type { Objects } from '$/api/client'
  import CreateButton from '$/form/CreateButton.svelte'
  import { bytes } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Ref from '$/pages/Ref.svelte'
  import Button from '$/parts/Button.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import { refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import standbyTexts from '$/texts/en/standby'
  import t from '$/texts/en/storage'
  import { usableStorage } from './usable.svelte'
  import { Copies, deleteVolumes } from './volume'

  type Volume = Objects['Volume']
  interface Props {
    name: string
    volumes: readonly Volume[]
    loaded: boolean
    none: string
  }
  let { name, volumes, loaded, none }: Props = $props()

  const vms = follow('vm')
  const replicas = follow('replica')
  const copies = $derived(new Copies(vms.items, replicas.items))
  const usable = usableStorage(() => session.tenant)
  const v = t.volume

  /** nodeOf omits the node of a shared volume, which has only created it. */
  function nodeOf(volume: Volume): string {
    if (!usable.loaded) return ''
    if (usable.pools.some(({ name, shared }) => shared && name === volume.pool)) return t.pool.shared
    return copies.of(volume).map(({ node }) => node).join(', ')
  }

  const columns: Column<Volume>[] = [
    { id: 'name', title: t.name, value: (volume) => volume.name },
    { id: 'vm', title: v.usedBy, value: (volume) => copies.userOf(volume), cell: user },
    { id: 'size', title: v.size, value: (volume) => copies.sizeOf(volume), cell: size, width: 100, end: true },
    { id: 'pool', title: v.pool, value: (volume) => volume.pool, cell: pool, width: 130, minor: true },
    { id: 'node', title: t.node, value: nodeOf, width: 160, minor: true },
    { id: 'image', title: v.image, value: (volume) => volume.image ?? volume.source, width: 160, minor: true },
    { id: 'tenant', title: t.tenant, value: (volume) => volume.tenant, width: 120, minor: true, hidden: true },
  ]
</script>

{#snippet user(volume: Volume)}{const vm = $derived(copies.userOf(volume))}{#if vm && volume.standby_of}<a href="/vms/{volume.tenant}/{vm}">{vm} {standbyTexts.mark}</a>{:else if vm}<Ref kind="vm" key="{volume.tenant}/{vm}" />{:else}<span class="faint">{v.nobody}</span>{/if}{/snippet}
{#snippet size(volume: Volume)}{bytes(copies.sizeOf(volume))}{/snippet}
{#snippet pool(volume: Volume)}<Ref kind="pool" key={volume.pool} />{/snippet}

<Table {name} label={t.volumes} rows={volumes} {columns} {loaded} keyOf={(volume) => `${volume.tenant}/${volume.name}`} href={(volume) => `/volumes/${volume.tenant}/${volume.name}`}>
  {#snippet empty()}<p>{none}</p><CreateButton kind="volume" look="plain" />{/snippet}
  {#snippet bulk(chosen, clear)}<Button icon="delete" reason={refusal('delete', 'volume')} onclick={() => deleteVolumes(chosen, clear)}>{t.delete}</Button>{/snippet}
</Table>
