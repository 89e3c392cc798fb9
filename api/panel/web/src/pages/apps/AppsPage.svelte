<script lang="ts">
  import CreateButton from '$/form/CreateButton.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import { refusal } from '$/session/can.svelte'
  import t from '$/texts/en/apps'
  import Catalogs from './Catalogs.svelte'
  import Installed from './Installed.svelte'
  import Offers from './Offers.svelte'

  let { tab = '' }: { tab?: string } = $props()

  const tabs = $derived([
    { id: '', title: t.tabs.installed },
    { id: 'marketplace', title: t.tabs.browse },
    ...(refusal('list', 'catalog') ? [] : [{ id: 'catalogs', title: t.tabs.catalogs }]),
  ])
</script>

<Page title={t.title} base="/apps" {tabs} fill={tab !== 'catalogs'}>
  {#snippet actions()}
    {#if tab}<CreateButton kind="catalog" look={tab === 'catalogs' ? 'primary' : 'plain'} />
    {:else}<Button look="primary" icon="plus" href="/apps/marketplace">{t.add}</Button>{/if}
  {/snippet}
  {#if tab === 'catalogs'}<Catalogs />{:else if tab === 'marketplace'}<Offers />{:else}<Installed />{/if}
</Page>
