<script lang="ts">
  import { bytes } from '$/format'
  import { polled } from '$/live/polled.svelte'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import State from '$/parts/State.svelte'
  import Table from '$/parts/Table.svelte'
  import Time from '$/parts/Time.svelte'
  import type { Column } from '$/parts/table'
  import { refusal } from '$/session/can.svelte'
  import { session } from '$/session/session.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/images'
  import { addFromCatalog, deleteImages, fetchOf, placesOf, stateOf } from './image'
  import { type CatalogEntry, isFeed } from './media'
  import { makeTemplate } from './template'

  const images = follow('image')
  const replicas = follow('replica')
  const tasks = follow('task', 'verb=image.fetch')
  const vms = follow('vm')
  const tenant = $derived(session.tenant)
  const catalog = polled<{ items: CatalogEntry[] }>(() => `/v1/image-catalog?tenant=${tenant}`)
  const addable = $derived(catalog.now?.items.filter(({ name }) => !images.get(`${tenant}/${name}`)) ?? [])
  const ofTenant = $derived(vms.items.filter((vm) => vm.tenant === tenant && vm.disks?.length))
  const files = $derived(replicas.items.filter((replica) => replica.kind === 'image'))

  interface Row {
    image: (typeof images.items)[number]
    state: ReturnType<typeof stateOf>
    size?: number
  }
  const rows = $derived(
    images.items
      .filter((image) => !isFeed(image) && (!settings.tenant || image.tenant === settings.tenant))
      .map((image): Row => {
        const places = placesOf(image, files)
        return { image, state: stateOf(image, places, fetchOf(image, tasks.items)), size: image.size_bytes || places[0]?.file_bytes }
      }),
  )

  const columns: Column<Row>[] = [
    { id: 'name', title: t.name, value: ({ image }) => image.name },
    { id: 'state', title: t.state, value: (row) => row.state.text, cell: state, width: 180 },
    { id: 'description', title: t.description, value: ({ image }) => image.description, minor: true },
    { id: 'format', title: t.format, value: ({ image }) => image.format, width: 90, minor: true },
    { id: 'shared', title: t.shared, value: ({ image }) => (image.shared ? t.sharedWith : ''), width: 130, minor: true },
    { id: 'size', title: t.size, value: (row) => row.size, cell: size, width: 100, end: true, minor: true },
    { id: 'tenant', title: t.tenant, value: ({ image }) => image.tenant, width: 120, minor: true, hidden: true },
    { id: 'made', title: t.made, value: ({ image }) => new Date(image.created_at ?? 0).getTime(), cell: made, width: 120, minor: true },
  ]
</script>

{#snippet state(row: Row)}<State {...row.state} />{/snippet}
{#snippet size(row: Row)}{row.size ? bytes(row.size) : ''}{/snippet}
{#snippet made({ image }: Row)}<Time at={image.created_at} />{/snippet}

<Page title={t.title} fill>
  {#snippet actions()}
    <Button icon="vm" reason={ofTenant.length ? refusal('create', 'image', tenant) : t.templateNone} onclick={() => makeTemplate(ofTenant)}>{t.template}</Button>
    <Button icon="plus" reason={addable.length ? refusal('create', 'image', tenant) : t.catalogNone} onclick={() => addFromCatalog(addable, tenant)}>{t.catalog}</Button>
    <Button icon="download" href="/images/fetch" reason={refusal('create', 'image', tenant)}>{t.fetch}</Button>
    <Button icon="upload" look="primary" href="/images/upload" reason={refusal('upload', 'image', tenant)}>{t.upload}</Button>
  {/snippet}
  {#if images.problem}<ProblemView problem={images.problem} retry={() => images.read()} />{/if}
  <Table name="images" label={t.title} {rows} {columns} loaded={images.loaded} keyOf={({ image }) => `${image.tenant}/${image.name}`} href={({ image }) => `/images/${image.tenant}/${image.name}`}>
    {#snippet empty()}
      <p>{t.none}</p>
      <Button icon="upload" href="/images/upload" reason={refusal('upload', 'image', tenant)}>{t.upload}</Button>
    {/snippet}
    {#snippet bulk(chosen, clear)}
      <Button icon="delete" reason={refusal('delete', 'image')} onclick={() => deleteImages(chosen.map(({ image }) => image), clear)}>{t.delete}</Button>
    {/snippet}
  </Table>
</Page>
