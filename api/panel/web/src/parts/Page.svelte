<script lang="ts">
  import type { Snippet } from 'svelte'
  import GuideLink from '$/manual/GuideLink.svelte'
  import { manual } from '$/manual/manual.svelte'
  import { route } from '$/route.svelte'
  import Icon from './Icon.svelte'
  import PageTabs, { type Tab } from './PageTabs.svelte'

  interface Props {
    title: string
    above?: { title: string; href: string } // the list that this is of
    state?: Snippet // beside the title
    about?: Snippet // below it
    actions?: Snippet
    tabs?: Tab[]
    base?: string // path without the tab
    fill?: boolean // as high as the window, for tables that scroll by themselves
    children: Snippet
  }
  let { title, above, state, about, actions, tabs, base = '', fill = false, children }: Props = $props()
</script>

<svelte:head><title>{title} · debvisor</title></svelte:head>

<div class={['page', { fill }]}>
  <header>
    <div class="title">
      {#if above}<a class="above" href={above.href}>{above.title}<Icon name="right" size={12} /></a>{/if}
      <h1>{title}</h1>
      {@render state?.()}
      <GuideLink guide={manual.current?.ofPage(route.path)} short />
    </div>
    {#if actions}<div class="actions">{@render actions()}</div>{/if}
    {#if about}<div class="about soft">{@render about()}</div>{/if}
  </header>
  {#if tabs}<PageTabs label={title} {tabs} {base} />{/if}
  {@render children()}
</div>

<style>
  .page {
    display: flex;
    flex-direction: column;
    gap: var(--space-4);
    max-width: 1600px;
    padding: var(--space-5) var(--space-6) var(--space-6);
  }
  .page:not(.fill) {
    margin-bottom: var(--toasts, 0); /* what is last can be brought above them */
  }
  .fill {
    height: calc(100dvh - var(--top));
    min-height: 480px;
    padding-bottom: var(--space-4);
  }
  header {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    justify-content: space-between;
    gap: var(--space-2) var(--space-4);
  }
  .title {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: var(--space-1) var(--space-3);
    min-height: var(--control);
    min-width: 0;
  }
  h1 {
    overflow-wrap: anywhere;
  }
  .above {
    display: inline-flex;
    align-items: center;
    gap: 6px;
    color: var(--text-soft);
  }
  .actions {
    display: flex;
    flex-wrap: wrap;
    gap: var(--space-2);
  }
  .about {
    flex-basis: 100%;
  }
  .about:empty {
    display: none;
  }
  @media (max-width: 720px) {
    .page {
      padding: var(--space-4);
    }
    .actions {
      gap: var(--space-1);
    }
    .actions :global(.button:not(.square)) {
      padding: 0 9px; /* so that those of a VM stand in one line */
    }
  }
</style>
