<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import Missing from '$/parts/Missing.svelte'
  import Page from '$/parts/Page.svelte'
  import t from '$/texts/en/apps'
  import AppForm from './AppForm.svelte'

  let { tenant, name }: { tenant: string; name: string } = $props()

  const apps = follow('app')
  const installed = $derived(apps.get(`${tenant}/${name}`))
</script>

<Page title="{t.verbs.upgrade} {name}" above={{ title: t.title, href: '/apps' }}>
  {#snippet about()}{t.upgradeAbout}{/snippet}
  {#if installed}
    <AppForm catalog={installed.catalog} app={installed.app} {tenant} {installed} />
  {:else}
    <Missing loaded={apps.loaded} problem={apps.problem} />
  {/if}
</Page>
