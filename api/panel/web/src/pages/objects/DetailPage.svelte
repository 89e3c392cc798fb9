<script lang="ts">
  import { untrack } from 'svelte'
  import { kinds } from '$/api/kinds'
  import DeleteButton from '$/form/DeleteButton.svelte'
  import EditButton from '$/form/EditButton.svelte'
  import HCLView from '$/form/HCLView.svelte'
  import ObjectStatus from '$/form/ObjectStatus.svelte'
  import Settings from '$/form/Settings.svelte'
  import WithSchema from '$/form/WithSchema.svelte'
  import { type Kind, objectHref, singletonOf } from '$/form/href'
  import { type Stored, capital, pluralOf } from '$/form/schema'
  import { follow, keyOf } from '$/live/store.svelte'
  import Card from '$/parts/Card.svelte'
  import ObjectPage from '$/parts/ObjectPage.svelte'
  import t from '$/texts/en/objects'
  import { listOf } from '../registry'
  import StoreTest from '../secrets/StoreTest.svelte'

  let { kind, tenant: inPath, name, tab = '' }: { kind: Kind; tenant: string; name: string; tab?: string } = $props()

  const list = follow(untrack(() => kind))
  const tenant = $derived(kinds[kind].tenantScope ? inPath : undefined)
  const stored = $derived<Stored | undefined>(list.get(keyOf(kind, { name, tenant })))
  // Settings that were never saved have no object yet.
  const object = $derived(stored ?? (name === singletonOf(kind) && list.loaded && !list.problem ? { name } : undefined))
  const above = $derived({ title: capital(pluralOf(kind)), href: listOf(kind) })
</script>

<ObjectPage {kind} {name} {tenant} {tab} {above} {object} {list} base={objectHref(kind, name, tenant)} why={!!stored} findings={false}>
  {#snippet actions(object)}
    {#if kind === 'secret_store'}<StoreTest {name} />{/if}
    <EditButton {kind} {object} />
    {#if stored && kind !== 'config'}<DeleteButton {kind} {object} />{/if}
  {/snippet}
  {#snippet children(object)}
    <WithSchema {kind}>
      {#snippet children(schema)}
        {#if schema.has_conditions}<ObjectStatus {kind} {object} />{/if}
        <Card title={t.settings}><Settings {schema} {object} /></Card>
        <HCLView {schema} {object} />
      {/snippet}
    </WithSchema>
  {/snippet}
</ObjectPage>
