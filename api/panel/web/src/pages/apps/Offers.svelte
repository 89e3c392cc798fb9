<script lang="ts">
  import type { Objects } from '$/api/client'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import Table from '$/parts/Table.svelte'
  import type { Column } from '$/parts/table'
  import { session } from '$/session/session.svelte'
  import t from '$/texts/en/apps'

  type Offer = Objects['AppOffer']

  const catalogs = follow('catalog')
  const list = polled<Offer[]>(() => `/v1/app-offers?tenant=${session.tenant}`, () => catalogs.items)
  const href = (offer: Offer): string => `/marketplace/${offer.catalog}/${offer.name}`

  const columns: Column<Offer>[] = [
    { id: 'name', title: t.app, value: (offer) => offer.name, width: 150 },
    { id: 'catalog', title: t.catalog, value: (offer) => offer.catalog, width: 110 },
    { id: 'version', title: t.version, value: (offer) => offer.version, width: 90 },
    { id: 'about', title: t.description, value: (one) => (one.unavailable ? t.unavailable(one.unavailable) : one.description), minor: true },
  ]
</script>

{#if list.problem}
  <ProblemView problem={list.problem} />
{:else}
  <Table name="app-offers" label={t.tabs.browse} rows={list.now ?? []} {columns} loaded={list.now !== undefined} keyOf={href} {href}>
    {#snippet empty()}<p>{t.noOffers(session.tenant)}</p>{/snippet}
  </Table>
{/if}
