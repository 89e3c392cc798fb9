<script lang="ts">
  import { MediaQuery } from 'svelte/reactivity'
  import type { Objects } from '$/api/client'
  import { bytes, moment } from '$/format'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import { actorOf } from '$/parts/actor'
  import type { Column } from '$/parts/table'
  import { refusal } from '$/session/can.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/trash'
  import { purge, restore } from './trash'

  type Item = Objects['TrashItem']

  const phone = new MediaQuery('max-width: 720px')
  const trash = follow('trash')
  const replicas = follow('replica')
  const used = $derived(new Map(replicas.items.filter((one) => one.trashed).map((one) => [one.of_id, one.used_bytes])))
  const rows = $derived(
    trash.items.filter((item) => !settings.tenant || item.tenant === settings.tenant).sort((a, b) => (b.created ?? 0) - (a.created ?? 0)),
  )

  const columns: Column<Item>[] = [
    { id: 'name', title: t.name, value: (item) => item.of },
    { id: 'kind', title: t.kind, value: (item) => t.kinds[item.kind], width: 90, minor: true },
    { id: 'tenant', title: t.tenant, value: (item) => item.tenant, width: 110, minor: true },
    { id: 'deleted', title: t.deleted, value: (item) => item.created_at, cell: deleted, width: 120, minor: true },
    { id: 'by', title: t.by, value: (item) => actorOf(item.by), width: 130 },
    { id: 'expires', title: t.expires, value: (item) => item.expires, cell: expires, width: 190, minor: true },
    { id: 'used', title: t.used, value: (item) => used.get(item.of_id), cell: size, width: 90, end: true, minor: true },
    { id: 'pool', title: t.pool, value: (item) => item.volume?.pool, width: 110, minor: true, hidden: true },
    { id: 'actions', title: t.actions, value: () => '', cell: actions, width: 240, end: true },
  ]
</script>

{#snippet deleted(item: Item)}<Time at={item.created_at} />{/snippet}
{#snippet expires(item: Item)}{moment(item.expires)}{/snippet}
{#snippet size(item: Item)}{item.volume ? bytes(used.get(item.of_id) ?? 0) : ''}{/snippet}
{#snippet actions(item: Item)}
  {const may = $derived((verb: string) => refusal(verb, 'trash', item.tenant))}
  <Button look="quiet" icon="history" label={t.restoreTitle(item.of)} reason={may('update')} onclick={() => restore(item)}>
    {phone.current ? '' : t.restore}
  </Button>
  <Button look="quiet" icon="delete" label={t.purgeTitle(item.of)} reason={may('delete')} onclick={() => purge(item)}>
    {phone.current ? '' : t.purge}
  </Button>
{/snippet}

<Page title={t.title} fill>
  {#snippet about()}{t.about}{/snippet}
  {#if trash.problem}<ProblemView problem={trash.problem} retry={() => trash.read()} />{/if}
  <Table name="trash" label={t.title} {rows} {columns} loaded={trash.loaded} keyOf={(item) => `${item.tenant}/${item.name}`}>
    {#snippet empty()}<p>{t.none}</p>{/snippet}
  </Table>
</Page>
