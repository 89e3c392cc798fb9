<script lang="ts">
  import Icon from '$/parts/Icon.svelte'
  import type { IconName } from '$/parts/icons'
  import type { Area, Section } from '$/pages/area'
  import { areas, find } from '$/pages/registry'
  import { route } from '$/route.svelte'
  import { can } from '$/session/can.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/panel'

  const guide = 'https://github.com/debvisor/debvisor/blob/HEAD/docs/guide/panel.md'
  const groups = [['operations', 'clock'], ['access', 'policy'], ['system', 'cluster']] as const satisfies [Section, IconName][]

  const current = $derived(find(route.path)?.area)
  const shown = $derived(areas.filter((area) => !area.unlisted && (!area.kind || can('list', area.kind).allowed)))
  // One group is open at a time, so the menu always fits. Opening a page opens its group.
  let open = $derived(current?.unlisted ? undefined : current?.section)
</script>

{#snippet link(area: Area)}
  <a href={area.href} title={area.title} aria-current={area === current ? 'page' : undefined}>
    <Icon name={area.icon} /><span>{area.title}</span>
  </a>
{/snippet}

<nav aria-label={t.navigation}>
  {#each shown.filter((area) => !groups.some(([section]) => section === area.section)) as area (area.href)}{@render link(area)}{/each}
  <hr />
  {#each groups as [section, icon] (section)}
    {@const members = shown.filter((area) => area.section === section)}
    {#if members.length}
      <button title={t.sections[section]} aria-expanded={open === section} onclick={() => (open = open === section ? undefined : section)}>
        <Icon name={icon} /><span>{t.sections[section]}</span><i><Icon name={open === section ? 'down' : 'right'} size={12} /></i>
      </button>
      {#if open === section}<div>{#each members as area (area.href)}{@render link(area)}{/each}</div>{/if}
    {/if}
  {/each}
  <hr />
  <button title={t.tree.title} aria-pressed={settings.tree.shown} onclick={() => (settings.tree.shown = !settings.tree.shown)}>
    <Icon name="tree" /><span>{t.tree.title}</span>
  </button>
  <a href={guide} title={t.help} target="_blank" rel="noreferrer"><Icon name="help" /><span>{t.help}</span></a>
</nav>

<style>
  a,
  button {
    display: flex;
    align-items: center;
    gap: 10px;
    width: 100%;
    height: calc(var(--control) - 4px);
    padding: 0 var(--space-2);
    border: 0;
    border-radius: var(--radius);
    background: none;
    color: var(--text-soft);
    white-space: nowrap;
    cursor: pointer;
  }
  :is(a, button):hover {
    background: var(--hover);
    color: var(--text);
    text-decoration: none;
  }
  a[aria-current] {
    background: var(--chosen);
    color: var(--text);
    font-weight: 500;
  }
  [aria-pressed='true'] {
    color: var(--accent);
  }
  i {
    margin-left: auto;
  }
  div {
    margin-left: var(--space-2);
  }
  div a {
    height: calc(var(--control) - 8px);
  }
  hr {
    margin: 3px var(--space-2);
    border: 0;
    border-top: 1px solid var(--line);
  }
  @media (max-height: 860px) {
    a,
    button {
      height: calc(var(--control) - 7px);
    }
    hr {
      margin-block: 1px;
    }
  }
</style>
