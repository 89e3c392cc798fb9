<script lang="ts">
  import { follow } from '$/live/store.svelte'
  import { session } from '$/session/session.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/panel'
  import RegionSwitch from './RegionSwitch.svelte'

  // The region and the tenant that the pages show.
  const tenants = follow('tenant')
  const names = $derived(session.tenants.length ? session.tenants : tenants.items.map(({ name }) => name))
</script>

<RegionSwitch />
{#if names.length > 1}
  <select class="plain" aria-label={t.tenant} bind:value={settings.tenant}>
    <option value="">{t.tenantAll}</option>
    {#each names as name (name)}<option>{name}</option>{/each}
  </select>
{/if}

<style>
  select {
    max-width: 160px;
  }
</style>
