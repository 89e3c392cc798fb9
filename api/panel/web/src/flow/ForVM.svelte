<script lang="ts">
  import type { Snippet } from 'svelte'
  import type { Objects } from '$/api/client'
  import { subjectOf } from '$/health/finding'
  import { follow } from '$/live/store.svelte'
  import Button from '$/parts/Button.svelte'
  import Page from '$/parts/Page.svelte'
  import ProblemView from '$/parts/ProblemView.svelte'
  import { route } from '$/route.svelte'
  import { session } from '$/session/session.svelte'
  import areas from '$/texts/en/areas'
  import t from '$/texts/en/flow'
  import Existing from './Existing.svelte'

  // Shows a flow for the VM in the URL's query, or asks for one.
  let { title, children }: { title: string; children: Snippet<[Objects['VM']]> } = $props()

  const path = route.path
  const vms = follow('vm')
  let last = route.query
  const query = $derived.by(() => {
    if (route.path === path) last = route.query // the page stays visible until the next one has loaded
    return last
  })
  const tenant = $derived(query.get('tenant') || session.tenant)
  const key = $derived(`${tenant}/${query.get('vm') ?? ''}`)
  const vm = $derived(vms.get(key))
  const candidates = $derived(vms.items.map((one) => ({ name: one.tenant === tenant ? one.name : `${one.tenant}/${one.name}` })))

  function choose(key: string): void {
    const chosen = subjectOf('vm', key)
    route.go(`${path}?${new URLSearchParams({ tenant: chosen.tenant ?? tenant, vm: chosen.name })}`)
  }
</script>

{#if vm}
  {#key key}{@render children(vm)}{/key}
{:else}
  <Page {title} above={{ title: areas.vms.title, href: '/vms' }}>
    {#if vms.problem}<ProblemView problem={vms.problem} />{/if}
    <Existing label={t.vm} objects={candidates} {choose} />
    {#if vms.loaded && !vms.problem && !candidates.length}
      <p class="soft">{t.noVMs}</p>
      <p><Button icon="plus" href="/vms/new">{areas.vms.create}</Button></p>
    {/if}
  </Page>
{/if}
