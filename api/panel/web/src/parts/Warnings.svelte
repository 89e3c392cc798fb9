<script lang="ts">
  import type { Snippet } from 'svelte'
  import Sentence, { type Fixes } from '$/act/Sentence.svelte'
  import { linkOf } from '$/act/links'
  import type { Warning } from '$/act/plan'
  import t from '$/texts/en/parts'
  import Icon from './Icon.svelte'

  interface Props {
    warnings: (Warning | string)[]
    planned?: boolean // they are about a change that is not made yet, so none is folded
    fixes?: Fixes
    more?: Snippet
  }
  let { warnings, planned = false, fixes, more }: Props = $props()

  const shownMax = $derived(planned ? Infinity : 2) // more would push the page off a phone's screen
</script>

{#snippet list(some: typeof warnings)}
  <ul>
    {#each some as one, i (i)}
      {const note: Warning = $derived(typeof one === 'string' ? { text: one } : one)}
      {const fix = $derived(note.command && fixes?.(note.command.words ?? []))}
      <li><span><Icon name="warn" /></span><p><Sentence text={note.text} hint={note.hint} command={note.command} {fix} link={linkOf(note)} /></p></li>
    {/each}
  </ul>
{/snippet}

{#if warnings.length}
  <div class="warnings" role="group" aria-label={t.warnings}>
    {@render list(warnings.slice(0, shownMax))}
    {#if warnings.length > shownMax}
      <details>
        <summary>{t.moreWarnings(warnings.length - shownMax)}</summary>
        {@render list(warnings.slice(shownMax))}
      </details>
    {/if}
    {#if more}<div>{@render more()}</div>{/if}
  </div>
{/if}

<style>
  .warnings,
  ul {
    display: grid;
    gap: var(--space-2);
  }
  .warnings {
    padding: var(--space-3);
    border-left: 3px solid var(--warn);
    border-radius: var(--radius);
    background: var(--warn-soft);
    overflow-wrap: anywhere;
  }
  li {
    display: flex;
    gap: var(--space-2);
  }
  span {
    padding-top: 2px;
    color: var(--warn);
  }
  summary {
    line-height: 24px;
    cursor: pointer;
  }
</style>
