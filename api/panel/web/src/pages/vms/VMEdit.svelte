<script lang="ts">
  import type { Objects } from '$/api/client'
  import { follow } from '$/live/store.svelte'
  import Missing from '$/parts/Missing.svelte'
  import Page from '$/parts/Page.svelte'
  import t from '$/texts/en/vms'
  import VMSettings from './VMSettings.svelte'

  let { tenant, name }: { tenant: string; name: string } = $props()

  const vms = follow('vm')
  const current = $derived(vms.get(`${tenant}/${name}`))

  // The form starts again after a merge, and stays open if someone deletes the VM.
  let start = $state.raw<{ base: Objects['VM']; values: Objects['VM'] }>()
  $effect.pre(() => {
    if (current) start ??= { base: current, values: current }
  })

  function rebase(merged: object): void {
    if (current) start = { base: current, values: merged as Objects['VM'] }
  }
</script>

{#if start}
  {#key start}<VMSettings {...start} {current} {rebase} />{/key}
{:else}
  <Page title={name} above={{ title: t.title, href: '/vms' }}><Missing loaded={vms.loaded} problem={vms.problem} /></Page>
{/if}
