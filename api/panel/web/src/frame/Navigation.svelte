<script lang="ts">
  import Icon from '$/parts/Icon.svelte'
  import type { IconName } from '$/parts/icons'
  import { type Link, type Section, sections } from '$/pages/area'
  import { areas, find } from '$/pages/registry'
  import { route } from '$/route.svelte'
  import { can } from '$/session/can.svelte'
  import { settings } from '$/settings.svelte'
  import t from '$/texts/en/panel'

  const headings: Partial<Record<Section, { title: string; icon: IconName }>> = {
    security: { title: t.sections.security, icon: 'policy' },
    access: { title: t.sections.access, icon: 'user' },
  }

  const isAllowed = ({ kind }: Link): boolean => !kind || can('list', kind).allowed
  const area = $derived(find(route.path)?.area)
  const current = $derived(area?.links?.find(({ href }) => href === route.path) ?? area)
  // One group is open at a time, so the menu always fits. Opening a page opens its group.
  let open = $derived(area?.unlisted ? undefined : area?.section)

  function toggle(section: Section): void {
    open = open === section ? undefined : section
  }
</script>

{#snippet link(to: Link, icon?: IconName)}
  <a href={to.href} aria-current={to === current ? 'page' : undefined}>{#if icon}<Icon name={icon} />{/if}{to.title}</a>
{/snippet}
{#snippet arrow(section: Section)}<i><Icon name={open === section ? 'down' : 'right'} size={12} /></i>{/snippet}

<nav aria-label={t.navigation}>
  {#each sections as section (section)}
    {const members = $derived(areas.filter((one) => one.section === section && !one.unlisted && isAllowed(one)))}
    {const heading = $derived(headings[section])}
    {const below = $derived(members.flatMap((one) => [one, ...(one.links ?? []).filter(isAllowed)]).slice(heading ? 0 : 1))}
    {#if section === 'security'}<hr />{/if}
    {#if heading && below.length}
      <button aria-expanded={open === section} onclick={() => toggle(section)}>
        <Icon name={heading.icon} />{heading.title}{@render arrow(section)}
      </button>
    {:else if members[0]}
      <div class="head">
        {@render link(members[0], members[0].icon)}
        {#if below.length}
          <button aria-label={t.below(members[0].title)} aria-expanded={open === section} onclick={() => toggle(section)}>
            {@render arrow(section)}
          </button>
        {/if}
      </div>
    {/if}
    {#if open === section}<div class="below">{#each below as one (one.href)}{@render link(one)}{/each}</div>{/if}
  {/each}
  <hr />
  <button title={t.tree.title} aria-pressed={settings.tree.shown} onclick={() => (settings.tree.shown = !settings.tree.shown)}>
    <Icon name="tree" /><span>{t.tree.title}</span>
  </button>
  <a href="/help" aria-current={route.path === '/help' ? 'page' : undefined}><Icon name="help" /><span>{t.help}</span></a>
</nav>

<style>
  a,
  button {
    display: flex;
    align-items: center;
    gap: 10px;
    width: 100%;
    height: calc(var(--control) - 2px);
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
  .head {
    display: flex;
  }
  .head button {
    width: auto;
  }
  .below {
    margin-left: 15px;
    padding-left: 10px;
    border-left: 1px solid var(--line);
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
