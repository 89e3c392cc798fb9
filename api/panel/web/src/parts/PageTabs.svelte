<script lang="ts" module>
  /** Tab is a part of a page, with an address of its own. */
  export interface Tab {
    id: string // last part of the path; empty: the first
    title: string
    count?: number
  }
</script>

<script lang="ts">
  import { route } from '$/route.svelte'

  let { label, tabs, base }: { label: string; tabs: Tab[]; base: string } = $props()

  const current = $derived(route.path.slice(base.length + 1).split('/')[0] ?? '')
  let strip: HTMLElement | undefined = $state()
  let width = $state(0)

  // On a phone there are more tabs than fit: the one that is open is in sight.
  $effect(() => {
    const open = strip?.children[tabs.findIndex((tab) => tab.id === current)] as HTMLElement | undefined
    if (strip && open) strip.scrollLeft = open.offsetLeft - (width - open.offsetWidth) / 2
  })
</script>

<nav aria-label={label} bind:this={strip} bind:clientWidth={width}>
  {#each tabs as tab (tab.id)}
    <a href={tab.id ? `${base}/${tab.id}` : base} aria-current={current === tab.id ? 'page' : undefined}>{tab.title}{#if tab.count}<span class="number faint">{tab.count}</span>{/if}</a>
  {/each}
</nav>

<style>
  nav {
    position: relative; /* the tabs are measured from here */
    display: flex;
    flex: none;
    gap: var(--space-4);
    border-bottom: 1px solid var(--line);
    overflow-x: auto;
    scrollbar-width: none;
  }
  @media (min-width: 721px) {
    nav {
      flex-wrap: wrap; /* a mouse cannot scroll sideways */
      row-gap: 0;
    }
  }
  a {
    display: inline-flex;
    gap: 6px;
    margin-bottom: -1px;
    padding: 8px 2px;
    border-bottom: 2px solid transparent;
    color: var(--text-soft);
    white-space: nowrap;
  }
  a:hover {
    color: var(--text);
    text-decoration: none;
  }
  a[aria-current] {
    border-color: var(--accent);
    color: var(--text);
    font-weight: 500;
  }
</style>
