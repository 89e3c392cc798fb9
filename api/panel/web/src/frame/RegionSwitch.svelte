<script lang="ts">
  import type { Objects } from '$/api/client'
  import { region, showRegion } from '$/api/region'
  import { follow } from '$/live/store.svelte'
  import t from '$/texts/en/panel'

  type Region = Objects['Region']

  // While a peer is shown, the live list is that peer's. The way back must also be there when the peer does not answer.
  const live = region ? undefined : follow('region')
  let own = $state.raw<Region[]>([{ name: t.regionLocal }, { name: region, cluster_id: region }])
  const regions = $derived(live?.items ?? own)

  if (region) {
    void fetch('/v1/regions')
      .then(async (response) => response.ok && (own = ((await response.json()) as { items: Region[] }).items))
      .catch(() => {})
  }
</script>

{#if region || regions.length > 1}
  <select aria-label={t.region} value={region} onchange={(event) => showRegion(event.currentTarget.value)}>
    {#each regions as one (one.name)}<option value={one.cluster_id ? one.name : ''}>{one.name}</option>{/each}
  </select>
{/if}

<style>
  select {
    height: var(--control);
    min-width: 0;
    max-width: 124px;
    padding: 0 8px;
    border: 1px solid var(--line);
    border-radius: var(--radius);
    background: var(--surface);
  }
</style>
