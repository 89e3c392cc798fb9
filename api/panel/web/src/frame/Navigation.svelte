<script lang="ts">
  import Icon from '$/parts/Icon.svelte'
  import { areas, find } from '$/pages/registry'
  import { route } from '$/route.svelte'
  import { can } from '$/session/can.svelte'
  import t from '$/texts/en/panel'

  const current = $derived(find(route.path)?.area)
  const shown = $derived(areas.filter((area) => !area.unlisted && (!area.kind || can('list', area.kind).allowed)))
</script>

<nav aria-label={t.navigation}>
  {#each shown as area, i (area.href)}
    {#if area.section !== shown[i - 1]?.section && t.sections[area.section]}<h2>{t.sections[area.section]}</h2>{/if}
    <a href={area.href} aria-current={area === current ? 'page' : undefined}><Icon name={area.icon} />{area.title}</a>
  {/each}
</nav>

<style>
  nav {
    display: grid;
    gap: 1px;
  }
  h2 {
    padding: var(--space-4) var(--space-2) var(--space-1);
    color: var(--text-faint);
    font-size: var(--type-small);
    font-weight: 500;
  }
  a {
    display: flex;
    align-items: center;
    gap: 10px;
    height: calc(var(--control) - 2px);
    padding: 0 var(--space-2);
    border-radius: var(--radius);
    color: var(--text-soft);
  }
  a:hover {
    background: var(--hover);
    color: var(--text);
    text-decoration: none;
  }
  a[aria-current] {
    background: var(--chosen);
    color: var(--text);
    font-weight: 500;
  }
</style>
