<script lang="ts" module>
  /** Fix does in an open form what a command would do afterwards. */
  export interface Fix {
    label: string
    run: () => void
  }
  export type Fixes = (words: string[]) => Fix | undefined
</script>

<script lang="ts">
  import type { Remedy } from '$/health/remedy'
  import Details from '$/parts/Details.svelte'
  import Icon from '$/parts/Icon.svelte'
  import t from '$/texts/en/plans'
  import { capitalized, plain, withoutCommands } from './wording'

  // A sentence of the server, followed by its action. A link opens a new tab, so that a form keeps its input.
  let { text, original = text, fix, link }: { text: string; original?: string; fix?: Fix; link?: Remedy } = $props()
</script>

{capitalized(plain(text))}
{#if fix}
  <button type="button" onclick={fix.run}>{fix.label}</button>
{:else if link}
  <a href={link.href} target="_blank">{link.label}<Icon name="outside" size={12} /><span class="unseen">{t.newTab}</span></a>
{/if}
{#if !fix && withoutCommands(original) !== original}<Details text={original} />{/if}

<style>
  a,
  button {
    position: relative;
    display: inline-flex;
    align-items: center;
    gap: var(--space-1);
    min-height: 24px;
    margin-block: 1px;
    padding: 0 var(--space-2);
    border: 1px solid var(--line-strong);
    border-radius: var(--radius);
    background: var(--surface);
    color: var(--text);
    font-weight: 500;
    text-decoration: none;
    cursor: pointer;
  }
  :is(a, button):hover {
    background: var(--hover);
  }
</style>
