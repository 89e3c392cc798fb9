<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import Missing from '$/parts/Missing.svelte'
  import Page from '$/parts/Page.svelte'
  import t from '$/texts/en/vms'
  import VMSettings from './VMSettings.svelte'

  let { tenant, name }: { tenant: string; name: string } = $props()

  const vms = follow('vm')
  const vm = $derived(vms.get(`${tenant}/${name}`))
</script>

{#if vm}
  <VMSettings current={vm} />
{:else}
  <Page title={name} above={{ title: t.title, href: '/vms' }}><Missing loaded={vms.loaded} problem={vms.problem} /></Page>
{/if}
